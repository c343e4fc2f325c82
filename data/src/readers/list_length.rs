//! Whether the numeric lists of a column have one length, so that each position can be a feature.

/// Each position becomes a dense column, also for sparse vectors.
const LENGTH_MAX: usize = 100_000;

/// The length of the lists seen so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ListLength {
    #[default]
    Unknown,
    Fixed(usize),
    Mixed,
}

impl ListLength {
    pub(crate) fn add(&mut self, length: usize) {
        let is_same = *self == Self::Unknown || *self == Self::Fixed(length);
        *self = if is_same { Self::Fixed(length) } else { Self::Mixed };
    }

    /// The number of features, or why the column is excluded.
    pub(crate) fn features(self) -> Result<usize, &'static str> {
        match self {
            Self::Fixed(length @ 1..=LENGTH_MAX) => Ok(length),
            Self::Unknown | Self::Fixed(0) => Err("empty lists"),
            Self::Fixed(_) => Err("vectors of more than 100,000 numbers"),
            Self::Mixed => Err("lists of different lengths"),
        }
    }
}

/// The name of the feature at a position of a list.
pub(crate) fn feature_name(column: &str, position: usize) -> String {
    format!("{column}[{position}]")
}

/// The inverse of [`feature_name`].
pub(crate) fn parse_feature_name(name: &str) -> Option<(&str, usize)> {
    let (column, position) = name.strip_suffix(']')?.rsplit_once('[')?;
    Some((column, position.parse().ok()?))
}
