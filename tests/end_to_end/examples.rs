//! The studies in `examples/` run, or fail only because their data is absent.

use crate::sandbox::Sandbox;
use std::path::Path;

#[test]
fn every_example_runs_or_lacks_only_its_data() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
    let studies = std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
    let mut ran = 0;
    for study in
        studies.filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
    {
        let text = std::fs::read_to_string(&study).unwrap();
        let path = text.lines().find_map(|line| line.strip_prefix("path = \"")).unwrap();
        let data = folder.join(path.split('"').next().unwrap());
        let sandbox = Sandbox::new();
        let quick = ["--set", "budget.trials=3", "--set", "budget.epochs=1", "--run", "run"];
        let study = study.to_str().unwrap();
        let output = sandbox.wallaby(&[&["run", study], &quick[..]].concat()).finish();
        if data.exists() {
            output.expect(0);
            ran += 1;
        } else {
            let missing = data.file_name().unwrap().to_str().unwrap();
            let output = output.expect(4);
            assert!(output.err.contains(missing), "{}", output.err);
            assert_eq!(
                output.err.lines().filter(|line| !line.contains(" |")).count(),
                1,
                "{}",
                output.err
            );
        }
    }
    assert!(ran >= 2, "digits are in the repository");
}
