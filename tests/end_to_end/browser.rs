//! Renders a page in headless Chromium and returns the DOM after its scripts have run.

use std::io::{Write, stderr};
use std::path::Path;
use std::process::{Command, Stdio};

/// The executable names that Chromium may have.
const NAMES: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// A rendered page.
#[derive(Debug)]
pub(crate) struct RenderedPage {
    /// The document once its scripts have run.
    pub(crate) document: String,
    /// The browser's console output.
    pub(crate) console: String,
}

impl RenderedPage {
    /// An attribute of the root element.
    #[track_caller]
    pub(crate) fn attribute(&self, name: &str) -> &str {
        let root = self.document.split_once("<html").unwrap().1.split_once('>').unwrap().0;
        let start = format!(" {name}=\"");
        let value = root.split_once(&start).unwrap_or_else(|| panic!("no {name} in {root}")).1;
        value.split_once('"').unwrap().0
    }

    /// A numeric attribute of the root element.
    #[track_caller]
    pub(crate) fn number(&self, name: &str) -> u64 {
        self.attribute(name).parse().unwrap()
    }
}

/// Opens an HTML file without network access and runs its scripts. Returns `None` and prints a skip
/// notice if Chromium is not installed.
pub(crate) fn open(page: &Path) -> Option<RenderedPage> {
    let installed = NAMES.into_iter().find(|name| {
        let version = Command::new(name).arg("--version").stdout(Stdio::null()).status();
        version.is_ok_and(|status| status.success())
    });
    let Some(browser) = installed else {
        // Bypass the test's output capture, so that the skip is visible.
        let _ = stderr().write_all(b"SKIPPED: a page in a browser, as no chromium is installed\n");
        return None;
    };
    let profile = tempfile::TempDir::with_prefix("wallaby-browser-").unwrap();
    let output = Command::new(browser)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
        .args(["--window-size=1400,3000", "--virtual-time-budget=20000", "--dump-dom"])
        .args(["--enable-logging=stderr", "--host-resolver-rules=MAP * ~NOTFOUND"])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .arg(format!("file://{}", page.display()))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let console = String::from_utf8_lossy(&output.stderr);
    let console = console.lines().filter(|line| line.contains(":CONSOLE"));
    Some(RenderedPage {
        document: String::from_utf8_lossy(&output.stdout).into_owned(),
        console: console.collect::<Vec<_>>().join("\n"),
    })
}
