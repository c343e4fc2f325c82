//! A full disk is reported clearly, and once space is freed the study ends with the same result.

use crate::process::Finished;
use crate::sandbox::Sandbox;
use crate::small_disk::SmallDisk;
use std::fs;

/// Disk sizes, from too small for a journal to too small for the checkpoints of six trials.
const KILOBYTES: [u32; 5] = [40, 120, 240, 400, 700];

/// Enough space for the whole run, in kilobytes.
const PLENTY: u32 = 64 << 10;

/// Makes the checkpoints total about a megabyte.
const WIDE: [&str; 2] = ["--set", "model.hidden=[64, 64]"];

fn assert_full_disk_is_reported(stopped: &Finished, kilobytes: u32) {
    let message = stopped.err.to_lowercase();
    assert!(message.contains("no space left"), "{kilobytes} kB: {stopped:#?}");
    assert!(stopped.err.contains("wallaby resume disk/run"), "{kilobytes} kB: {stopped:#?}");
}

#[test]
fn full_disk_is_reported_and_the_study_resumes_once_there_is_space() {
    let sandbox = Sandbox::new();
    let folder = sandbox.path("disk");
    fs::create_dir(&folder).unwrap();
    let expected = sandbox.baseline_hashes(&WIDE);
    let mut paused = 0;
    for kilobytes in KILOBYTES {
        let Some(disk) = SmallDisk::mount(&folder, kilobytes) else { return };
        let stopped = sandbox.study("disk/run", &WIDE).finish().expect(8);
        assert_full_disk_is_reported(&stopped, kilobytes);
        paused += u32::from(stopped.out.contains("new study"));
        disk.resize(PLENTY);
        let resumed = sandbox.study("disk/run", &WIDE).finish().expect(0);
        assert!(resumed.out.contains("results in disk/run"), "{resumed:#?}");
        assert_eq!(sandbox.hashes("disk/run"), expected, "{kilobytes} kB");
    }
    assert!(paused >= 2, "some of these disks must fill up while the study runs");
}
