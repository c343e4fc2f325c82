//! Data that released builds stored, from `tests/fixtures/`, compared with what those builds printed.

mod clusters;
mod editions;
mod migration;
mod programs;
mod runs;

use crate::process::Finished;
use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use std::fs::File;
use std::path::Path;
use wallaby_core::record::Record;

/// Part of the line in which `verify` says from where on it replays a converted study.
const REPLAY_NOTICE: &str = "earlier release";

/// The formats whose fixtures have every kind of study. Later ones are used only by some records.
const FORMATS: std::ops::RangeInclusive<u16> = 1..=3;

/// Every fixture with all kinds of runs and a cluster, and the format of its records.
fn fixtures() -> impl Iterator<Item = (String, u16)> {
    let of_formats = FORMATS.map(|format| (format!("format-{format}"), format));
    let of_releases =
        [("release-0.3", 3), ("release-0.4", 3), ("release-0.5", 10), ("release-0.6", 11)];
    of_formats.chain(of_releases.map(|(name, format)| (name.to_owned(), format)))
}

fn unpack(format: impl std::fmt::Display) -> Sandbox {
    unpack_fixture(&format!("format-{format}"))
}

fn unpack_fixture(name: &str) -> Sandbox {
    let path = format!("tests/fixtures/{name}.tar.gz");
    let file = File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    let sandbox = Sandbox::new();
    tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(sandbox.path("")).unwrap();
    sandbox.share("trained.log");
    sandbox
}

#[track_caller]
fn succeed(sandbox: &Sandbox, line: &str) -> Finished {
    sandbox.wallaby(&line.split(' ').collect::<Vec<_>>()).finish().expect(0)
}

fn json(text: &str) -> Json {
    serde_json::from_str(text).unwrap()
}

/// Equal, except that objects may have gained fields.
fn extends(now: &Json, before: &Json) -> bool {
    match (now, before) {
        (Json::Object(_), Json::Object(before)) => {
            before.iter().all(|(key, value)| extends(&now[key], value))
        }
        (Json::Array(now), Json::Array(before)) => {
            now.len() == before.len()
                && now.iter().zip(before).all(|(now, before)| extends(now, before))
        }
        _ => now == before,
    }
}

/// Asserts that the study `at` has the trials, metrics, best model and predictions of
/// `expected/NAME`.
fn assert_matches_fixture(sandbox: &Sandbox, name: &str, at: &str) {
    assert_matches_fixture_with(|line| succeed(sandbox, line), sandbox, name, at);
}

fn assert_matches_fixture_with(
    wallaby: impl Fn(&str) -> Finished,
    sandbox: &Sandbox,
    name: &str,
    at: &str,
) {
    // Format 1 called unfinished trials "running".
    let read = |file: &str| sandbox.read(&format!("expected/{name}/{file}"));
    let expected = |file: &str| read(file).replace("running", "unfinished");
    wallaby(&format!("export {at} --format json --out tables"));
    for table in ["trials.json", "epochs.json"] {
        let now = json(&sandbox.read(&format!("tables/{table}")));
        let before = json(&expected(table));
        assert!(extends(&now, &before), "{name}: {now}\nwas {before}");
    }
    assert_eq!(wallaby(&format!("hashes {at}")).out, expected("hashes"), "{name}");
    let now = json(&wallaby(&format!("best {at} --json")).out);
    let before = json(&expected("best.json"));
    for key in ["trial", "epoch", "metrics", "config", "state_blake3"] {
        assert!(extends(&now[key], &before[key]), "{name}: {now}\nwas {before}");
    }
    let files = sandbox.list(&format!("expected/{name}"));
    for rows in files.iter().filter(|file| file.ends_with(".csv")) {
        assert_close(&wallaby(&format!("predict {at} --data {rows}")).out, &expected(rows));
    }
}

/// Whether a repeated command finds a study. It does not if an earlier transform has read its data.
fn is_found_again(sandbox: &Sandbox, run: &str) -> bool {
    let creation = RunRecord::read(&sandbox.path(run)).study.creation;
    let has_table =
        !json(&creation.document)["data"].is_null() && creation.manifest.shards.is_none();
    let is_current = json(&creation.manifest.problem)["transform"]["version"] == 3;
    creation.stated.is_some() && (is_current || !has_table)
}

/// How often a run's journal says that it continues under today's rules.
fn upgrades(sandbox: &Sandbox, run: &str) -> usize {
    let records = RunRecord::read(&sandbox.path(run)).records;
    records.iter().filter(|record| matches!(record, Record::StudyUpgraded)).count()
}

/// Asserts that `verify` replays a run from its start.
#[track_caller]
fn assert_replays_whole(sandbox: &Sandbox, run: &str) {
    let verified = succeed(sandbox, &format!("verify {run}"));
    let printed = verified.out + &verified.err;
    assert!(printed.contains("each follows") && !printed.contains(REPLAY_NOTICE), "{printed}");
    assert_eq!(upgrades(sandbox, run), 0, "{run}");
}

/// Asserts that `verify` passes and says from where on it replays. Returns what it prints.
#[track_caller]
fn assert_replays_in_part(sandbox: &Sandbox, run: &str) -> String {
    let verified = succeed(sandbox, &format!("verify {run}"));
    let printed = verified.out + &verified.err;
    assert!(printed.contains(REPLAY_NOTICE), "{run}: {printed}");
    printed
}

/// Asserts that two tables are equal, up to floating-point differences between CPUs.
fn assert_close(now: &str, before: &str) {
    let is_close = |(now, before): (&str, &str)| match (now.parse::<f64>(), before.parse::<f64>()) {
        (Ok(now), Ok(before)) => (now - before).abs() <= 1e-5 * before.abs().max(1.0),
        _ => now == before,
    };
    let mut cells = now.split([',', '\n']).zip(before.split([',', '\n']));
    assert!(
        now.lines().count() == before.lines().count() && cells.all(is_close),
        "{now}\nwas\n{before}"
    );
}

/// Asserts that the study has `trials` trials, none failed or unfinished, and still has the epochs
/// of `expected/NAME`.
fn assert_continued(sandbox: &Sandbox, name: &str, at: &str, trials: usize) {
    succeed(sandbox, &format!("export {at} --format json --out tables"));
    let rows = |path: &str| json(&sandbox.read(path)).as_array().unwrap().clone();
    let all = rows("tables/trials.json");
    let epochs = rows("tables/epochs.json");
    assert_eq!(all.len(), trials, "{name}");
    assert!(
        all.iter().all(|trial| trial["end"] == "completed" || trial["end"] == "stopped"),
        "{all:?}"
    );
    for before in rows(&format!("expected/{name}/epochs.json")) {
        assert!(epochs.iter().any(|now| extends(now, &before)), "{name} lost {before}");
    }
}
