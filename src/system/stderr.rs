//! Errors and warnings on standard error.

/// Starts each line.
pub(crate) const PREFIX: &str = "wallaby: ";

/// Writes an error or a warning, prefixing each line with the program's name.
pub(crate) fn report(text: &str) {
    use std::io::Write;
    let mut out = std::io::stderr().lock();
    for line in text.lines() {
        // A line for the study file can be copied whole.
        let prefix = if line.trim_start().starts_with("pattern = ") { "" } else { PREFIX };
        // Standard error has no buffer: one write keeps other output from splitting the line.
        let _ = out.write_all(format!("{prefix}{line}\n").as_bytes());
    }
}
