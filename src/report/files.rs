//! The tables and the HTML report that a run leaves in its folder.

use super::html;
use super::progress::metrics_csv;
use super::ranking::trials;
use crate::error::Error;
use crate::run::folder::RunFolder;
use crate::run::recorded::StudyMetadata;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;

/// Writes `trials.csv` and `metrics.csv`, and for a command or function `curves.csv`.
pub(crate) fn write_tables(
    folder: &RunFolder,
    study: &Study,
    facts: &StudyMetadata,
) -> Result<(), Error> {
    let metrics = &facts.metrics(study);
    folder.write("trials.csv", &trials(study, metrics).to_csv())?;
    if study.creation.spec.workload().keeps_slots() {
        folder.write(super::curve::FILE, &super::curve::table(study).to_csv())?;
    }
    Ok(folder.write("metrics.csv", metrics_csv(study, metrics).as_bytes())?)
}

/// Writes `report.html`; `entries` is the whole journal.
pub(crate) fn write_report(
    folder: &RunFolder,
    entries: &[JournalEntry],
    study: &Study,
    facts: &StudyMetadata,
) -> Result<(), Error> {
    let page = html::html(
        study,
        &html::Timeline::from_entries(entries),
        facts,
        Some(folder),
        folder.label(),
    );
    Ok(folder.write(html::FILE, page.as_bytes())?)
}
