//! Chooses size, channels and tone for a set of images from an evenly spaced sample, so that no
//! single file decides.

use crate::readers::images::codec::{ImageSpec, Probe, Tone};
use crate::readers::images::decode_images::{EncodedImage, try_decode};
use crate::rows::ImageSize;

const SAMPLE_MAX: usize = 500;

/// The default limit on the longer side. Photographs are far larger.
const SIDE_MAX: u32 = 256;

/// 16-bit images that span less than this would keep under six bits, and are stretched.
const SPAN_MIN: u16 = 1 << 14;

/// The sampling stride for `count` images.
pub(crate) fn stride(count: usize) -> usize {
    count.div_ceil(SAMPLE_MAX).max(1)
}

#[derive(Debug, Clone)]
pub(crate) struct ImageStats {
    pub(crate) spec: ImageSpec,
    /// Conversions that lose information.
    pub(crate) warnings: Vec<String>,
}

impl ImageStats {
    /// `None` if no sampled image can be decoded. Corrupt images are reported when all are read.
    pub(crate) fn from_sample(
        sample: impl Iterator<Item = impl EncodedImage>,
        configured: Option<[u32; 2]>,
    ) -> Option<Self> {
        let probes: Vec<Probe> =
            sample.filter_map(|image| try_decode(&image, Probe::from_bytes).ok()).collect();
        let usual = usual_size(&probes)?;
        let [height, width] = configured.unwrap_or_else(|| shrunk(usual)).map(|side| side.max(1));
        let coloured = probes.iter().filter(|probe| probe.size.channels == 3).count();
        let channels = if coloured > 1 || 2 * coloured >= probes.len() { 3 } else { 1 };
        let votes = |light| {
            probes.iter().filter(|probe| probe.is_white_on_transparent == Some(light)).count()
        };
        let tone = Tone {
            background: if votes(true) > votes(false) { 0 } else { 255 },
            range: narrow_range(&probes),
        };

        let mut warnings = Vec::new();
        let all = probes.len();
        let others =
            probes.iter().filter(|probe| [probe.size.height, probe.size.width] != usual).count();
        if others > 0 && configured.is_none() {
            warnings.push(format!("the images differ in size ({others} of {all} sampled) and are resized to {height} × {width}; data.size sets another"));
        }
        if coloured > 0 && channels == 1 {
            warnings.push(format!(
                "1 of {all} sampled images is in colour, and is converted to greyscale"
            ));
        }
        warnings.extend(tone.range.map(|[low, high]| format!("16-bit pixel values from {low} to {high} are stretched to 8 bits; others are clipped")));
        Some(Self {
            spec: ImageSpec { size: ImageSize { height, width, channels }, tone: Some(tone) },
            warnings,
        })
    }
}

/// The size of the majority, or else the median height and width.
fn usual_size(probes: &[Probe]) -> Option<[u32; 2]> {
    let median = |side: fn(&Probe) -> u32| {
        let mut sides: Vec<u32> = probes.iter().map(side).collect();
        sides.sort_unstable();
        sides.get(sides.len() / 2).copied()
    };
    Some([median(|probe| probe.size.height)?, median(|probe| probe.size.width)?])
}

fn shrunk(size: [u32; 2]) -> [u32; 2] {
    let longer = size[0].max(size[1]).max(SIDE_MAX);
    size.map(|side| (u64::from(side) * u64::from(SIDE_MAX) / u64::from(longer)) as u32)
}

/// The range that 16-bit images use, without the most extreme percent of the files.
fn narrow_range(probes: &[Probe]) -> Option<[u16; 2]> {
    let (mut lows, mut highs): (Vec<u16>, Vec<u16>) =
        probes.iter().filter_map(|probe| probe.range).unzip();
    // A few 16-bit images among 8-bit ones are assumed to use the same brightness scale.
    if 2 * lows.len() < probes.len() {
        return None;
    }
    lows.sort_unstable();
    highs.sort_unstable_by(|a, b| b.cmp(a));
    let extremes = if lows.len() < 5 { 0 } else { lows.len().div_ceil(100) };
    let low = *lows.get(extremes)?;
    let high = *highs.get(extremes)?;
    (low < high && high - low < SPAN_MIN).then_some([low, high])
}
