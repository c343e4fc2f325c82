//! The modules of `src/` depend on each other in one direction, as `ARCHITECTURE.md` lists them.

use std::path::Path;

/// Each may use only those before it.
const LAYERS: [&str; 12] = [
    "format",
    "study_file",
    "api",
    "system",
    "cluster",
    "run",
    "report",
    "trackers",
    "service",
    "web",
    "node",
    "cli",
];

fn check(path: &Path, allowed: &[&str]) {
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            check(&entry.unwrap().path(), allowed);
        }
    }
    if path.extension().is_some_and(|extension| extension == "rs") {
        for rest in std::fs::read_to_string(path).unwrap().split("crate::").skip(1) {
            let name = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap();
            let module = if name.eq_ignore_ascii_case("error") { "api" } else { name };
            let is_allowed = module == "deprecated" || allowed.contains(&module);
            assert!(is_allowed, "{} uses {module}", path.display());
        }
    }
}

#[test]
fn modules_use_only_lower_layers() {
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join("src").read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        if !["lib", "main", "deprecated"].contains(&module) {
            let layer = LAYERS.iter().position(|layer| *layer == module).expect(module);
            check(&path, &LAYERS[..=layer]);
        }
    }
}
