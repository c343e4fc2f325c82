//! Decodes one PNG or JPEG image and gives it the size that all images of a column have.
//! Transparency is dropped.

use crate::resize::resize;
use crate::rows::ImageSize;
use png::{ColorType, Transformations};
use std::io::Cursor;
use zune_jpeg::JpegDecoder;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

/// More than any camera takes; keeps a damaged header from claiming all memory.
const PIXELS_MAX: usize = 1 << 28;

const PNG: &[u8] = b"\x89PNG";
const JPEG: &[u8] = b"\xff\xd8\xff";

/// A decoded image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Picture {
    /// Its own size.
    pub(crate) size: ImageSize,
    /// Its pixels.
    pub(crate) bytes: Vec<u8>,
}

/// Whether a name ends as those of images do that are read here.
pub(crate) fn is_picture(name: &str) -> bool {
    ends_in(name, &["png", "jpg", "jpeg", "jfif", "jpe"])
}

/// Whether a name ends as those of images do that are not read here.
pub(crate) fn is_foreign_picture(name: &str) -> bool {
    ends_in(name, &["webp", "gif", "bmp", "tif", "tiff", "heic", "avif"])
}

fn ends_in(name: &str, ends: &[&str]) -> bool {
    let end = name.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase());
    end.is_some_and(|end| ends.contains(&end.as_str()))
}

/// Whether `bytes` start as an image does.
pub(crate) fn starts_as_picture(bytes: &[u8]) -> bool {
    bytes.starts_with(PNG) || bytes.starts_with(JPEG)
}

impl Picture {
    /// Decodes the image in `bytes`, or says why that is none.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes {
            _ if bytes.starts_with(PNG) => png(bytes),
            _ if bytes.starts_with(JPEG) => jpeg(bytes),
            [] => Err("empty".to_owned()),
            _ => Err("neither PNG nor JPEG".to_owned()),
        }
    }

    /// The pixels of the image in another size, grey or in colours.
    pub(crate) fn sized(self, size: ImageSize) -> Vec<u8> {
        let bytes = match (self.size.channels, size.channels) {
            (1, 3) => self.bytes.iter().flat_map(|grey| [*grey; 3]).collect(),
            (3, 1) => self.bytes.chunks_exact(3).map(grey).collect(),
            _ => self.bytes,
        };
        let own = ImageSize { channels: size.channels, ..self.size };
        if own == size { bytes } else { resize(&bytes, own, size) }
    }
}

/// How bright a colour is. Source: ITU-R BT.601.
fn grey(pixel: &[u8]) -> u8 {
    let [red, green, blue] = [pixel[0], pixel[1], pixel[2]].map(u32::from);
    ((299 * red + 587 * green + 114 * blue + 500) / 1000) as u8
}

fn size(width: usize, height: usize, channels: u32) -> Result<ImageSize, String> {
    match width.checked_mul(height) {
        Some(1..=PIXELS_MAX) => {
            Ok(ImageSize { height: height as u32, width: width as u32, channels })
        }
        _ => Err(format!("{width} × {height} pixels")),
    }
}

fn png(bytes: &[u8]) -> Result<Picture, String> {
    let mut decoder = png::Decoder::new(Cursor::new(bytes));
    decoder.set_transformations(Transformations::EXPAND | Transformations::STRIP_16);
    let mut reader = decoder.read_info().map_err(|error| error.to_string())?;
    let (width, height) = reader.info().size();
    let colour = reader.output_color_type().0;
    let channels = if matches!(colour, ColorType::Rgb | ColorType::Rgba) { 3 } else { 1 };
    let size = size(width as usize, height as usize, channels)?;
    let mut pixels = vec![0; reader.output_buffer_size().unwrap_or(0)];
    reader.next_frame(&mut pixels).map_err(|error| error.to_string())?;
    let bytes = match colour {
        ColorType::GrayscaleAlpha => pixels.chunks_exact(2).map(|pixel| pixel[0]).collect(),
        ColorType::Rgba => {
            pixels.chunks_exact(4).flat_map(|pixel| [pixel[0], pixel[1], pixel[2]]).collect()
        }
        _ => pixels,
    };
    Ok(Picture { size, bytes })
}

fn jpeg(bytes: &[u8]) -> Result<Picture, String> {
    // The decoder fills up what is missing with grey.
    if !has_end(bytes) {
        return Err("it ends too early".to_owned());
    }
    let options = DecoderOptions::default().set_max_width(1 << 16).set_max_height(1 << 16);
    let mut decoder = JpegDecoder::new_with_options(Cursor::new(bytes), options);
    decoder.decode_headers().map_err(|error| error.to_string())?;
    let is_grey = decoder.input_colorspace() == Some(ColorSpace::Luma);
    let (colours, channels) = if is_grey { (ColorSpace::Luma, 1) } else { (ColorSpace::RGB, 3) };
    let (width, height) = decoder.dimensions().unwrap_or_default();
    let size = size(width, height, channels)?;
    decoder.set_options(options.jpeg_set_out_colorspace(colours));
    let mut pixels = vec![0; size.bytes()];
    decoder.decode_into(&mut pixels).map_err(|error| error.to_string())?;
    Ok(Picture { size, bytes: pixels })
}

/// Whether the segments lead to the end marker; a video may follow it. Source: ITU-T T.81, table B.1.
fn has_end(mut bytes: &[u8]) -> bool {
    loop {
        bytes = match bytes {
            [0xff, 0xd9, ..] => return true,
            // A segment with a length, which may hold a whole thumbnail.
            [0xff, 0xc0..=0xcf | 0xda..=0xfe, high, low, ..] => {
                bytes.get(2 + usize::from(u16::from_be_bytes([*high, *low]))..).unwrap_or_default()
            }
            [_, rest @ ..] => rest,
            [] => return false,
        };
    }
}
