//! The protocol versions that a node or client speaks, and how two peers agree on one.
//!
//! A release speaks its own version and that of the release before. Peers announce a range and use the
//! newest version that both speak, so a cluster can be upgraded one node at a time.

use http::HeaderMap;
use std::fmt;
use std::sync::LazyLock;

/// The header with the oldest version of the sender.
pub const OLDEST_HEADER: &str = "wallaby-protocol";
/// The header with its newest version; defaults to the oldest.
pub(crate) const NEWEST_HEADER: &str = "wallaby-protocol-newest";

/// `OLDEST-NEWEST`: makes a process stand in for another release in tests.
const OVERRIDE: &str = "WALLABY_PROTOCOLS";

/// An inclusive range of protocol versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Protocols {
    /// The oldest version.
    pub oldest: u32,
    /// The newest version.
    pub newest: u32,
}

impl Protocols {
    /// What this build implements.
    pub const SUPPORTED: Self = Self { oldest: 14, newest: 15 };

    /// What this process announces.
    pub fn own() -> Self {
        static OWN: LazyLock<Option<Protocols>> = LazyLock::new(|| {
            let range = std::env::var(OVERRIDE).ok()?;
            let (oldest, newest) = range.split_once('-')?;
            Protocols::parse(Some(oldest), Some(newest))
        });
        OWN.unwrap_or(Self::SUPPORTED)
    }

    /// A peer's announcement; `None` if it is missing or malformed.
    pub fn parse(oldest: Option<&str>, newest: Option<&str>) -> Option<Self> {
        let (oldest, newest) = (oldest?.parse().ok()?, newest.or(oldest)?.parse().ok()?);
        (oldest <= newest).then_some(Self { oldest, newest })
    }

    /// The newest version in both ranges.
    pub fn agree(self, other: Self) -> Option<u32> {
        Some(self.newest.min(other.newest))
            .filter(|version| *version >= self.oldest.max(other.oldest))
    }

    /// The headers that announce this range.
    pub fn headers(self) -> [(&'static str, u32); 2] {
        [(OLDEST_HEADER, self.oldest), (NEWEST_HEADER, self.newest)]
    }
}

impl fmt::Display for Protocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.oldest == self.newest {
            true => write!(f, "protocol {}", self.oldest),
            false => write!(f, "protocol {} to {}", self.oldest, self.newest),
        }
    }
}

/// The version agreed with the sender of `headers`.
///
/// # Errors
/// There is none: what the sender announced instead.
pub fn negotiate(headers: &HeaderMap) -> Result<u32, String> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let theirs = Protocols::parse(header(OLDEST_HEADER), header(NEWEST_HEADER));
    let theirs = theirs.ok_or("no protocol version")?;
    Protocols::own().agree(theirs).ok_or_else(|| theirs.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_agree_on_the_newest_common_version() {
        let agreed = |oldest, newest| Protocols::SUPPORTED.agree(Protocols::parse(oldest, newest)?);
        assert_eq!(agreed(Some("14"), None), Some(14));
        assert_eq!(agreed(Some("1"), Some("14")), Some(14));
        assert_eq!(agreed(Some("1"), Some("13")), None);
        assert_eq!(agreed(Some("2"), Some("99")), Some(Protocols::SUPPORTED.newest));
        assert_eq!(agreed(Some("98"), Some("99")), None);
        assert_eq!(agreed(Some("2"), Some("1")), None);
        assert_eq!(agreed(None, Some("2")), None);
    }
}
