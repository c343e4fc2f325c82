//! Warns when a study's lag leaves slots idle, and says how to use them.

use crate::run::folder::command_on;
use std::path::Path;
use wallaby_core::search::lag_for_slots;

/// The advice for a study that runs up to `limit` of its `remaining` trials at once, if that is fewer than
/// `slots`. `study` names it on the command line.
pub(crate) fn advice(
    limit: Option<u32>,
    remaining: u64,
    slots: u32,
    study: &str,
) -> Option<String> {
    let limit = limit.filter(|limit| u64::from(*limit) < remaining.min(slots.into()))?;
    Some(format!(
        "search.lag lets {limit} trials run at once on {slots} slots, so that proposals see more results; \
         `{}` uses all slots, as does search.lag = \"slots\" in a new study",
        command_on(&format!("extend --lag {}", lag_for_slots(slots)), Path::new(study))
    ))
}
