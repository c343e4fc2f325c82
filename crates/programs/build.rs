//! Lists the files of the Python package, for `src/package.rs` to embed.

use std::path::Path;
use std::{env, fs, io};

/// Relative to this crate, which is the working directory of a build script.
const PACKAGE: &str = "../../python/wallaby";

fn main() -> io::Result<()> {
    let mut names = Vec::new();
    collect_modules("", &mut names)?;
    names.sort();
    // Watching the folder would rebuild the binary whenever Python caches bytecode there. A new
    // module is found as soon as another one changes to import it.
    for name in &names {
        println!("cargo::rerun-if-changed={PACKAGE}/{name}");
    }
    let list = Path::new(&env::var_os("OUT_DIR").expect("Cargo sets it")).join("package_files.rs");
    fs::write(list, format!("embedded!{names:?}"))
}

/// Adds the modules below `folder`, which is empty or ends in a slash.
fn collect_modules(folder: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(Path::new(PACKAGE).join(folder))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Editors keep their locks and backups in hidden files.
        if name.starts_with('.') {
            continue;
        }
        if entry.path().is_dir() {
            collect_modules(&format!("{folder}{name}/"), names)?;
        } else if name.ends_with(".py") {
            names.push(format!("{folder}{name}"));
        }
    }
    Ok(())
}
