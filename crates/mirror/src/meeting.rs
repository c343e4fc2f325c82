//! Where a cluster's nodes are. The writer's head lists some members, and a node without a leader adds its own
//! address. An address is only a hint: whatever answers there must prove that it has the secret.

use crate::{Location, MirrorError, lease};
use wallaby_core::ids::Digest;

const WAITING: &str = "waiting";
const WAITING_MAX: usize = 256;

/// The nodes of one secret at one mirror.
#[derive(Debug, Clone)]
pub struct Meeting {
    location: Location,
    /// The fingerprint of the secret.
    secret: String,
}

impl Meeting {
    pub fn new(location: Location, secret: String) -> Self {
        Self { location, secret }
    }

    fn prefix(&self) -> String {
        format!("{:.16}-", Digest::of(self.secret.as_bytes()).to_string())
    }

    /// Not every file system allows a colon in a name.
    fn name_of(&self, address: &str) -> String {
        self.prefix() + &address.bytes().map(|byte| format!("{byte:02x}")).collect::<String>()
    }

    /// The addresses that nodes have announced.
    ///
    /// # Errors
    /// The mirror cannot be read.
    pub fn waiting(&self) -> Result<Vec<String>, MirrorError> {
        let prefix = self.prefix();
        let address = |name: &String| {
            let digits = name.strip_prefix(&prefix)?.as_bytes().chunks(2);
            let bytes = digits.map(|it| u8::from_str_radix(str::from_utf8(it).ok()?, 16).ok());
            String::from_utf8(bytes.collect::<Option<_>>()?).ok()
        };
        Ok(self
            .location
            .join(WAITING)
            .list()?
            .iter()
            .filter_map(address)
            .take(WAITING_MAX)
            .collect())
    }

    /// The members that the last writer knew; `None` if it had another secret, or there has been none.
    ///
    /// # Errors
    /// The mirror cannot be read.
    pub fn members(&self) -> Result<Option<Vec<String>>, MirrorError> {
        let head = lease::peek(&self.location)?.filter(|(owner, _)| owner.secret == self.secret);
        Ok(head.map(|(owner, _)| owner.members))
    }

    /// Adds an address to [`Meeting::waiting`].
    ///
    /// # Errors
    /// The mirror cannot be written.
    pub fn announce(&self, address: &str) -> Result<(), MirrorError> {
        self.location.create()?;
        Ok(self.location.join(WAITING).put(&self.name_of(address), &[])?)
    }

    /// Removes all announcements. A node that still waits announces itself again.
    ///
    /// # Errors
    /// The mirror cannot be written.
    pub fn close(&self) -> Result<(), MirrorError> {
        let folder = self.location.join(WAITING);
        Ok(self.waiting()?.iter().try_for_each(|it| folder.delete(&self.name_of(it)))?)
    }
}
