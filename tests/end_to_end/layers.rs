//! The crates, and the modules of `src/`, depend on each other in one direction, as `ARCHITECTURE.md` lists them.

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
            assert!(allowed.contains(&module), "{} uses {module}", path.display());
        }
    }
}

#[test]
fn modules_use_only_lower_layers() {
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join("src").read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        if !["lib", "main"].contains(&module) {
            let layer = LAYERS.iter().position(|layer| *layer == module).expect(module);
            check(&path, &LAYERS[..=layer]);
        }
    }
}

#[test]
fn crates_have_the_documented_dependencies() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap();
    let architecture = read("ARCHITECTURE.md");
    let workspace: toml::Table = read("Cargo.toml").parse().unwrap();
    let all = workspace["workspace"]["dependencies"].as_table().unwrap().values();
    for name in all.filter_map(|dependency| dependency.get("path")?.as_str()) {
        let manifest: toml::Table = read(&format!("{name}/Cargo.toml")).parse().unwrap();
        let dependencies = manifest["dependencies"].as_table().unwrap().keys();
        let mut actual: Vec<_> =
            dependencies.filter_map(|key| key.strip_prefix("wallaby-")).collect();
        actual.sort_unstable();

        let row = architecture.lines().find(|line| line.starts_with(&format!("| `{name}/` |")));
        let last_cell = row.expect(name).rsplit('|').nth(1).unwrap();
        let documented: Vec<_> = last_cell.split('`').skip(1).step_by(2).collect();
        assert_eq!(actual, documented, "{name}");
    }
}

#[test]
fn train_knows_programs_only_in_its_adapter() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("train/src");
    let mut paths = vec![source.clone()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if !path.with_extension("").starts_with(source.join("program")) {
            let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned();
            assert!(!text.contains("wallaby_programs::"), "{}", path.display());
        }
    }
}
