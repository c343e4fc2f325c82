//! Views of a study: rankings, summaries, live progress and the HTML report. Never changes a study.

pub(crate) mod curve;
pub(crate) mod data_table;
pub(crate) mod description;
pub(crate) mod files;
pub(crate) mod hopping;
pub(crate) mod html;
pub(crate) mod idle_slots;
pub(crate) mod model_quality;
pub(crate) mod observer;
pub(crate) mod progress;
pub(crate) mod ranking;
pub(crate) mod request;
pub(crate) mod states;
pub(crate) mod summary;
pub(crate) mod traceback;
pub(crate) mod winner;
