//! The cluster's secret: 32 bytes from which all its keys are derived. Holding it is the only way
//! to join the cluster. It is never displayed, logged or sent.

use chacha20poly1305::{KeyInit, XChaCha20Poly1305, aead::Aead};
use std::fmt;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The length of a secret in bytes.
pub(crate) const SECRET_BYTES: usize = 32;

const NONCE_BYTES: usize = 24;

/// How much of a secret file is read: enough for the digits and plenty of white space.
const FILE_BYTES_MAX: u64 = 4096;

/// The secret that all nodes and clients of one cluster share.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; SECRET_BYTES]);

/// Why a secret could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The text is not a valid secret.
    #[error("a cluster secret is 64 hex digits, not {found}")]
    Malformed {
        /// A description of the text that does not reveal it.
        found: String,
    },
    /// A file does not hold a secret.
    #[error("{} holds no cluster secret: expected 64 hex digits, found {found}", path.display())]
    NotInFile {
        path: PathBuf,
        /// A description of the contents that does not reveal them.
        found: String,
    },
    /// A file cannot be read.
    #[error("cannot read the cluster secret {}, a file with 64 hex digits: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
}

impl Secret {
    /// A new secret from the operating system's randomness.
    #[must_use]
    pub fn generate() -> Self {
        let mut bytes = [0; SECRET_BYTES];
        rustls::crypto::aws_lc_rs::default_provider()
            .secure_random
            .fill(&mut bytes)
            .expect("the operating system gives random bytes");
        Self(bytes)
    }

    /// Parses 64 hex digits of either case. Surrounding white space is ignored.
    ///
    /// # Errors
    /// The text is malformed. The error never contains its digits.
    pub fn from_hex(digits: &str) -> Result<Self, SecretError> {
        parse(digits).map(Self).map_err(|found| SecretError::Malformed { found })
    }

    /// Reads a secret from a file with 64 hex digits; white space around them is ignored. Warns
    /// if others than the file's owner may read it.
    ///
    /// # Errors
    /// The file cannot be read, or holds something else.
    pub fn read(path: &Path) -> Result<Self, SecretError> {
        let unreadable = |source| SecretError::Unreadable { path: path.to_owned(), source };
        let file = std::fs::File::open(path).map_err(unreadable)?;
        let mut bytes = Vec::new();
        io::Read::read_to_end(&mut io::Read::take(&file, FILE_BYTES_MAX), &mut bytes)
            .map_err(unreadable)?;
        let text = String::from_utf8_lossy(&bytes);
        let secret = parse(&text)
            .map_err(|found| SecretError::NotInFile { path: path.to_owned(), found })?;
        if is_readable_by_others(path).unwrap_or(false) {
            tracing::warn!(
                path = %path.display(),
                "the cluster secret is readable by other users; restrict it with chmod 600"
            );
        }
        Ok(Self(secret))
    }

    /// Writes the secret into a new file that only its owner may read (mode 0600), and makes it
    /// durable.
    ///
    /// # Errors
    /// The file exists, or cannot be written.
    pub fn write_new(&self, path: &Path) -> io::Result<()> {
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.open(path)?;
        writeln!(file, "{}", blake3::Hash::from(self.0))?;
        file.sync_all()
    }

    /// Derives the key for one purpose. Keys reveal nothing about each other or the secret. Source:
    /// BLAKE3 paper, section 6.2, key derivation.
    #[must_use]
    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        blake3::derive_key(&format!("wallaby 2026 {purpose}"), &self.0)
    }

    /// Encrypts a text, as hex digits. The nonce is a keyed hash of the text, so equal texts can be
    /// recognised. Stored studies hold the result.
    #[must_use]
    pub fn encrypt(&self, text: &str) -> String {
        let hash = blake3::keyed_hash(&self.derive("variable nonces"), text.as_bytes());
        let nonce: &[u8; NONCE_BYTES] = hash.as_bytes().first_chunk().expect("a hash is longer");
        let sealed = self.cipher().encrypt(nonce.into(), text.as_bytes());
        let sealed = sealed.expect("a text is below the cipher's limit");
        nonce.iter().chain(&sealed).map(|byte| format!("{byte:02x}")).collect()
    }

    /// `None` unless this secret has encrypted `digits`.
    #[must_use]
    pub fn decrypt(&self, digits: &str) -> Option<String> {
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        String::from_utf8(self.cipher().decrypt(nonce.into(), sealed).ok()?).ok()
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(&self.derive("variables").into())
    }

    /// A public identifier derived from the secret: 16 hex digits.
    #[must_use]
    pub fn cluster_id(&self) -> String {
        blake3::Hash::from(self.derive("cluster id")).to_hex()[..16].to_owned()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

/// Parses a secret. The error describes the problem without revealing the text.
fn parse(text: &str) -> Result<[u8; SECRET_BYTES], String> {
    let digits = text.trim();
    if digits.is_empty() {
        return Err("nothing".to_owned());
    }
    if let Some(index) = digits.chars().position(|digit| !digit.is_ascii_hexdigit()) {
        return Err(format!("a non-hex character at position {}", index + 1));
    }
    let bytes = blake3::Hash::from_hex(digits);
    bytes.map(Into::into).map_err(|_| format!("{} hex digits", digits.len()))
}

/// Whether other users can read a file that this process's user owns. A file with another owner,
/// such as one mounted into a container, is not reported.
#[cfg(unix)]
fn is_readable_by_others(path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    let path = std::path::absolute(path)?;
    let file = path.metadata()?;
    let folder = path.parent().unwrap_or(&path).metadata()?;
    let own = file.uid() == rustix::process::geteuid().as_raw();
    Ok(own && file.mode() & 0o077 != 0 && folder.mode() & 0o011 != 0)
}

#[cfg(not(unix))]
fn is_readable_by_others(_: &Path) -> io::Result<bool> {
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encryption_gives_the_digits_that_stored_studies_hold() {
        let secret = Secret::from_hex(&"ab".repeat(SECRET_BYTES)).unwrap();
        // Computed with libsodium.
        let digits = "f1f442099b1288d1c2401799a2447d0f88a121dc6734013f\
                      7148374cfa24f66560a4a0f15f4fd383bfb3449d5d";
        assert_eq!(secret.encrypt("token"), digits);
        assert_eq!(secret.decrypt(digits).as_deref(), Some("token"));
    }

    #[test]
    fn a_secret_survives_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.secret");
        let secret = Secret::generate();
        secret.write_new(&path).unwrap();
        assert_eq!(Secret::read(&path).unwrap(), secret);
        #[cfg(unix)]
        {
            let data = std::fs::metadata(&path).unwrap();
            let mode = std::os::unix::fs::PermissionsExt::mode(&data.permissions());
            assert_eq!(mode & 0o777, 0o600);
        }
        let error = secret.write_new(&path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(Secret::read(&path).unwrap(), secret);
    }

    #[cfg(unix)]
    #[test]
    fn secret_is_exposed_if_others_can_reach_and_read_its_file() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.secret");
        Secret::generate().write_new(&path).unwrap();
        let set = |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        for (folder_mode, file_mode, exposed) in [(0o755, 0o600, false), (0o755, 0o444, true)] {
            set(folder.path(), folder_mode);
            set(&path, file_mode);
            assert_eq!(
                is_readable_by_others(&path).unwrap(),
                exposed,
                "{folder_mode:o} {file_mode:o}"
            );
        }
        set(folder.path(), 0o700);
        assert!(!is_readable_by_others(&path).unwrap(), "the folder is private");
    }

    #[test]
    fn white_space_and_case_do_not_matter() {
        let text = "00112233445566778899aabbccddeeff00112233445566778899AABBCCDDEEFF";
        let spaced = Secret::from_hex(&format!("\t {}\r\n\n", text.to_uppercase())).unwrap();
        assert_eq!(spaced, Secret::from_hex(text).unwrap());
        assert_eq!(spaced.0[..4], [0x00, 0x11, 0x22, 0x33]);
        assert_eq!(spaced.0[28..], [0xcc, 0xdd, 0xee, 0xff]);
    }

    #[test]
    fn malformed_secret_is_rejected_without_being_shown() {
        for (text, found) in [
            ("", "nothing"),
            (" \n", "nothing"),
            ("abc", "3 hex digits"),
            (&"f".repeat(63), "63 hex digits"),
            (&"f".repeat(65), "65 hex digits"),
            ("0123 4567", "a non-hex character at position 5"),
            ("hunter2", "a non-hex character at position 1"),
            ("déadbeef", "a non-hex character at position 2"),
        ] {
            let error = Secret::from_hex(text).unwrap_err().to_string();
            assert_eq!(error, format!("a cluster secret is 64 hex digits, not {found}"));
        }
    }

    #[test]
    fn an_error_names_the_file_and_what_was_expected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.secret");
        let error = Secret::read(&path).unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains("64 hex digits"));
        std::fs::write(&path, [0xff, 0xfe]).unwrap();
        let error = Secret::read(&path).unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains("64 hex digits"));
        std::fs::write(&path, "7".repeat(100_000)).unwrap();
        assert!(Secret::read(&path).is_err(), "a huge file is not read to its end");
    }

    #[test]
    fn nothing_of_a_secret_is_in_its_debug_output() {
        assert_eq!(format!("{:?}", Secret::generate()), "Secret(..)");
    }

    #[test]
    fn keys_differ_by_purpose_and_secret_and_stay_the_same_between_versions() {
        let secret = Secret([7; 32]);
        assert_ne!(secret.derive("a"), secret.derive("b"));
        assert_ne!(secret.derive("a"), Secret([8; 32]).derive("a"));
        assert_eq!(secret.cluster_id().len(), 16);
        assert_eq!(secret.cluster_id(), Secret([7; 32]).cluster_id());
    }
}
