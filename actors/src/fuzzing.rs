//! Entry points for the fuzz targets in `fuzz/`, into private decoders of untrusted bytes. Each
//! function accepts any input and asserts the invariants of what it decodes. Not part of the
//! crate's API.

use crate::cluster::fuzzing as cluster;
use wallaby_blobs::exchange::fuzzing as exchange;
use wallaby_journal::fuzzing as journal;
use wallaby_util::scratch::{Naming, ScratchFolder};

/// A transport envelope: accepted bytes are exactly those that encoding produces.
pub fn envelope(bytes: &[u8]) {
    cluster::envelope(bytes);
}

/// A message between nodes: decoding its re-encoded bytes gives the same message.
pub fn message(bytes: &[u8]) {
    cluster::message(bytes);
}

/// A Raft RPC of each kind.
pub fn call(bytes: &[u8]) {
    journal::call(bytes);
}

/// A blob path, a `Range` header, and the headers of a response.
pub fn transfer(text: &str) {
    exchange::transfer(text);
}

/// A page of a mirror's index: a restore stays in its folders, and verifies each blob.
///
/// # Panics
/// If there is no temporary folder.
pub fn mirror(bytes: &[u8]) {
    let scratch =
        ScratchFolder::new(&std::env::temp_dir(), Naming::Hidden).expect("a temporary folder");
    wallaby_mirror::fuzzing::restore(bytes, &scratch.path().join("case"));
}

/// The seed corpus: inputs, each with the name of its fuzz target.
#[must_use]
pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let pages = wallaby_mirror::fuzzing::seeds().into_iter().map(|page| ("mirror", page)).collect();
    [cluster::seeds(), journal::seeds(), exchange::seeds(), pages].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_and_their_mutations_satisfy_the_invariants() {
        let seeds = seeds();
        assert!(seeds.len() >= 8);
        for (_, seed) in seeds {
            let mut corrupt = seed.clone();
            for index in 0..seed.len() {
                corrupt[index] ^= 0x81;
                for bytes in [&seed[..index], &corrupt] {
                    envelope(bytes);
                    message(bytes);
                    call(bytes);
                    transfer(&String::from_utf8_lossy(bytes));
                }
                corrupt[index] ^= 0x81;
            }
        }
    }
}
