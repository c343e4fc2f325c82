//! Rotates and flips an image according to its EXIF orientation, as viewers do.

use crate::rows::ImageSize;
use exif::{In, Reader, Tag};

/// The EXIF value, from 1 (upright) to 8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Orientation(u32);

impl Orientation {
    /// Defaults to upright if there is no usable metadata.
    pub(crate) fn from_exif(exif: Option<&[u8]>) -> Self {
        let value = || {
            let read = Reader::new().continue_on_error(true).read_raw(exif?.to_vec());
            let fields = read.or_else(|error| error.distill_partial_result(drop)).ok()?;
            fields.get_field(Tag::Orientation, In::PRIMARY)?.value.get_uint(0)
        };
        Self(value().filter(|value| (1..=8).contains(value)).unwrap_or(1))
    }

    pub(crate) fn size(self, stored: ImageSize) -> ImageSize {
        if self.0 > 4 {
            ImageSize { height: stored.width, width: stored.height, ..stored }
        } else {
            stored
        }
    }

    pub(crate) fn apply(self, pixels: Vec<u8>, stored: ImageSize) -> Vec<u8> {
        if self.0 == 1 {
            return pixels;
        }
        let shown = self.size(stored);
        let channels = stored.channels as usize;
        let mut turned = Vec::with_capacity(pixels.len());
        for (y, x) in (0..shown.height).flat_map(|y| (0..shown.width).map(move |x| (y, x))) {
            let (row, column) = if self.0 > 4 { (x, y) } else { (y, x) };
            let row = if matches!(self.0, 3 | 4 | 6 | 7) { stored.height - 1 - row } else { row };
            let column =
                if matches!(self.0, 2 | 3 | 7 | 8) { stored.width - 1 - column } else { column };
            turned.extend_from_slice(
                &pixels[(row * stored.width + column) as usize * channels..][..channels],
            );
        }
        turned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_eight_orientations() {
        let size = ImageSize { height: 2, width: 3, channels: 1 };
        for (shown, value) in
            ["abcdef", "cbafed", "fedcba", "defabc", "adbecf", "daebfc", "fcebda", "cfbead"]
                .iter()
                .zip(1..)
        {
            assert_eq!(Orientation(value).apply(b"abcdef".to_vec(), size), shown.as_bytes());
        }
    }
}
