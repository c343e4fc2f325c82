//! Creates the files of a new cluster: its secret and a sample configuration. Never overwrites.

use crate::cluster::ClusterError;
use crate::cluster::config::{ClusterConfig, FILE};
use crate::error::Error;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;
use wallaby_util::private;

/// The secret's file name in a cluster's folder.
pub(crate) const SECRET: &str = "cluster.secret";

const SAMPLE: &str = r#"# As it is, this runs one node. For several machines, set seeds, name and listen.
# Every key is also a flag of `wallaby node` and a variable,
# for example WALLABY_NODE_SLOTS: flags override variables, which override this file.

[cluster]                             # the same on all nodes, and all that a client needs
secret_file = "cluster.secret"        # relative to this file
seeds = ["127.0.0.1:7701"]            # addresses of some nodes; any live one is enough
voters = "auto"                       # how many nodes vote, 1, 3, 5 or 7: more than half must run;
                                      # "auto" is 3, or 1 if the only seed is a loopback address
replicas = 2                          # how many nodes hold each partition of the data

[node]                                # each node has its own
name = "node1"                        # default: the host name
data = "node1"                        # a folder for what it stores, relative to this file
listen = "127.0.0.1:7701"             # both TCP and UDP
# advertise = "192.168.0.10:7701"     # how others reach it, if not by `listen`
# slots = 1                           # concurrent units; default: the number of cores or GPUs
# memory = "4GB"                      # its memory budget; default: most of what is available
device = "cpu"                        # cpu, wgpu, cuda, auto
# web = "192.168.0.10:7780"           # the dashboard and REST API, see `wallaby user`
# python = "/usr/bin/python3"         # allows user code, with this interpreter
"#;

/// Creates a folder with a new secret and a sample configuration, and returns their paths.
///
/// # Errors
/// Either file already exists, or the folder is not writable.
pub(crate) fn cluster(folder: &Path) -> Result<[PathBuf; 2], Error> {
    let secret = folder.join(SECRET);
    let config = folder.join(FILE);
    for path in [&secret, &config] {
        if path.symlink_metadata().is_ok() {
            return Err(already_exists(path));
        }
    }
    std::fs::create_dir_all(folder).map_err(|source| Error::file(folder, source))?;
    self::secret(&secret)?;
    write_new(&config, SAMPLE)?;
    Ok([secret, config])
}

/// Writes TLS credentials for an external client of the nodes: the CA certificate, a client
/// certificate and its key.
///
/// # Errors
/// A file already exists or cannot be written, or the secret cannot be read.
pub(crate) fn certificate(config: &ClusterConfig, folder: &Path) -> Result<[PathBuf; 3], Error> {
    let secret = Secret::read(&config.secret_file).map_err(ClusterError::from)?;
    let texts = Identity::files(&secret).map_err(ClusterError::from)?;
    let paths = ["authority.pem", "client.pem", "client.key"].map(|name| folder.join(name));
    private::create_folder(folder).map_err(|source| Error::file(folder, source))?;
    for (path, text) in paths.iter().zip(&texts) {
        let new = private::options().create_new(true).open(path);
        let written = new.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|source| create_error(path, source))?;
    }
    Ok(paths)
}

/// Writes a new secret to a file that only its owner can read.
///
/// # Errors
/// The file already exists or cannot be written.
pub(super) fn secret(path: &Path) -> Result<(), Error> {
    Secret::generate().write_new(path).map_err(|source| create_error(path, source))
}

/// Creates a file and syncs it to disk.
///
/// # Errors
/// The file already exists or cannot be written.
pub(super) fn write_new(path: &Path, text: &str) -> Result<(), Error> {
    let write = || -> std::io::Result<()> {
        let mut file: File = OpenOptions::new().write(true).create_new(true).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write().map_err(|source| create_error(path, source))
}

fn create_error(path: &Path, source: std::io::Error) -> Error {
    match source.kind() {
        ErrorKind::AlreadyExists => already_exists(path),
        _ => Error::file(path, source),
    }
}

fn already_exists(path: &Path) -> Error {
    let path = path.display();
    Error::Usage(format!("{path} already exists, and is not overwritten: choose another folder"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::config::{ConfigOverrides, NodeConfig};

    #[test]
    fn sample_config_and_secret_are_valid() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("new");
        let [secret, config] = cluster(&folder).unwrap();
        let client = ClusterConfig::read(&folder, &ConfigOverrides::none()).unwrap();
        assert_eq!(client.secret_file, secret);
        assert!(Secret::read(&client.secret_file).is_ok());
        let node = NodeConfig::read(Some(&config), &ConfigOverrides::none()).unwrap();
        assert_eq!((node.name.as_str(), node.cluster), ("node1", client));
    }

    #[test]
    fn sample_has_one_voter_alone_and_three_with_other_machines() {
        for (seeds, voters) in [
            ("'127.0.0.1:7701'", 1),
            ("'localhost:7701'", 1),
            ("'[::1]:7701'", 1),
            ("'10.0.0.1:7701'", 3),
            ("'node1:7701'", 3),
            ("'127.0.0.1:7701', '127.0.0.1:7702'", 3),
        ] {
            let text = SAMPLE.replace("[\"127.0.0.1:7701\"]", &format!("[{seeds}]"));
            let node = NodeConfig::parse(&text, FILE, &ConfigOverrides::none(), None).unwrap();
            assert_eq!(node.voters, voters, "{seeds}");
        }
    }

    #[test]
    fn nothing_is_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(FILE), "mine").unwrap();
        let error = cluster(folder.path()).unwrap_err().to_string();
        assert!(error.contains("cluster.toml already exists"), "{error}");
        assert!(!folder.path().join(SECRET).exists());
    }
}
