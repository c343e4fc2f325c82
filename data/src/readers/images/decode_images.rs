//! Decodes images in parallel on all cores. The result does not depend on the thread count.

use crate::examples::Examples;
use crate::readers::images::codec::{DecodedImage, ImageSpec};
use std::borrow::Cow;
use std::io::{self, ErrorKind};
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::thread;

/// An image that is still to be decoded.
pub(crate) trait EncodedImage: Sync {
    /// Its name in messages.
    fn name(&self) -> String;
    /// Its bytes as PNG or JPEG.
    fn bytes(&self) -> io::Result<Cow<'_, [u8]>>;
}

/// An image in a file of its own.
pub(crate) struct ImageFile {
    pub(crate) path: PathBuf,
    pub(crate) name: String,
}

impl EncodedImage for ImageFile {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn bytes(&self) -> io::Result<Cow<'_, [u8]>> {
        std::fs::read(&self.path).map(Cow::Owned)
    }
}

/// Reads and decodes `image`. An I/O error or a panic becomes a message.
pub(crate) fn try_decode<T>(
    image: &impl EncodedImage,
    decode: impl FnOnce(&[u8]) -> Result<T, String>,
) -> Result<T, String> {
    let bytes = image.bytes().map_err(|error| match error.kind() {
        ErrorKind::NotFound => "no such file".to_owned(),
        ErrorKind::IsADirectory => "names no file".to_owned(),
        _ => error.to_string(),
    })?;
    // A decoder may panic on a corrupt image.
    let decoded = catch_unwind(AssertUnwindSafe(|| decode(&bytes)));
    decoded.unwrap_or_else(|_| Err("it is malformed".to_owned()))
}

/// The concatenated pixels of `images`, or the images that failed to decode.
pub(crate) fn decode_all<T: EncodedImage>(
    images: &[T],
    spec: ImageSpec,
) -> Result<Vec<u8>, Examples> {
    let mut pixels = vec![0; images.len() * spec.size.bytes()];
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let images_per_thread = images.len().div_ceil(threads).max(1);
    let failures = thread::scope(|scope| {
        let parts = images
            .chunks(images_per_thread)
            .zip(pixels.chunks_mut(images_per_thread * spec.size.bytes()));
        let decode = |(images, pixels)| scope.spawn(move || decode_into(pixels, images, spec));
        let threads: Vec<_> = parts.map(decode).collect();
        let mut failures = Examples::default();
        for thread in threads {
            merge_examples(&mut failures, thread.join().expect("decoding catches all that fails"));
        }
        failures
    });
    failures.non_empty().map_or(Ok(pixels), Err)
}

fn decode_into<T: EncodedImage>(pixels: &mut [u8], images: &[T], spec: ImageSpec) -> Examples {
    let mut failures = Examples::default();
    for (image, pixels) in images.iter().zip(pixels.chunks_exact_mut(spec.size.bytes())) {
        match try_decode(image, |bytes| DecodedImage::decode(bytes, spec.tone)) {
            Ok(picture) => pixels.copy_from_slice(&picture.convert_to(spec.size)),
            Err(reason) => failures.add(|| format!("{} ({reason})", image.name())),
        }
    }
    failures
}

/// Adds the failures in `more` to `all`.
pub(crate) fn merge_examples(all: &mut Examples, more: Examples) {
    let unnamed = more.count.saturating_sub(more.first.len() as u64);
    for example in more.first {
        all.add(|| example);
    }
    all.count += unnamed;
}
