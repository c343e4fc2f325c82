//! Advice on `search.policy`.

use crate::run::launch::InspectedStudy;
use crate::study_file::StudyFile;
use wallaby_core::spec::{EPOCHS, PolicyKind, Spec};
use wallaby_programs::own_name;

/// The smallest study for which pruning is worth a hint.
const HINT_TRIALS_MIN: u64 = 20;
const HINT_EPOCHS_MIN: u32 = 9;

pub(super) fn warnings(inspection: &InspectedStudy) -> impl Iterator<Item = String> {
    let InspectedStudy { spec, file, .. } = inspection;
    [ineffective_policy(spec), own_warmup(spec, file)].into_iter().flatten()
}

/// Suggests pruning for a study that sets no policy and is long enough to gain from one.
pub(crate) fn pruning_hint(inspection: &InspectedStudy) -> Option<String> {
    let spec = &inspection.spec;
    let is_unset =
        spec.search.policy == PolicyKind::None && !inspection.file.stated.contains("search.policy");
    let is_long = spec.trials_max() >= HINT_TRIALS_MIN
        && (HINT_EPOCHS_MIN..*EPOCHS.end()).contains(&spec.budget.epochs);
    (is_unset && is_long).then(|| match spec.search.sampler.learns() && spec.others.is_empty() {
        true => format!(
            "budget.trainings = {} in place of budget.trials prunes the trials that fall behind, and spends \
             the saved epochs on further ones",
            spec.trials_max()
        ),
        false => "search.policy = \"auto\" prunes the trials that fall behind, which saves about half of the time".to_owned(),
    })
}

/// A policy that cannot stop anything, because trials have one epoch.
fn ineffective_policy(spec: &Spec) -> Option<String> {
    (spec.search.policy != PolicyKind::None && spec.budget.epochs == 1).then(|| {
        "search.policy stops nothing: a trial has one epoch; budget.epochs sets how many reports each of \
         them makes"
            .to_owned()
    })
}

/// A fixed policy that prunes from the first epoch on, for user code that seems to have a warm-up.
fn own_warmup(spec: &Spec, file: &StudyFile) -> Option<String> {
    let key = match spec.search.policy {
        PolicyKind::Median { .. } => "grace_epochs",
        PolicyKind::Halving { .. } | PolicyKind::Hyperband { .. } | PolicyKind::Asha { .. } => {
            "min_epochs"
        }
        _ => return None,
    };
    let is_stated = file.stated.contains(&format!("search.policy.{key}"));
    if is_stated || !spec.workload().is_user_code() || spec.budget.epochs == 1 {
        return None;
    }
    let mut names = spec.search.space.domains.keys().chain(spec.models.0.first()?.keys());
    let name = names.find(|name| name.to_lowercase().replace(['_', '-'], "").contains("warmup"))?;
    Some(format!(
        "search.policy prunes from epoch 1, and {} suggests a warm-up, during which good trials look \
         bad: set search.policy.{key} to its length in epochs, or use policy = \"auto\"",
        own_name(name)
    ))
}
