//! Verifies a journal by replay: recomputes every decision from the results that were known at the
//! time, and compares it with the recorded one.

use super::legs;
use super::repeats::{NextRepeat, next_repeat};
use super::suggestions::{Proposal, Suggestions};
use crate::ids::{Epoch, TrialId};
use crate::policy::{Boundary, Policy, Successor, decide, policy};
use crate::record::{JournalEntry, Origin, RULES, Record};
use crate::study::Study;
use crate::value::Config;
use thiserror::Error;

/// A recorded decision that differs from the recomputed one.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum DecisionMismatch {
    /// The journal is inconsistent at this index.
    #[error("record {0} is inconsistent with the records before it")]
    Record(usize),
    /// The sampler proposes a different trial.
    #[error("{trial} was {found:?}, expected {expected}")]
    Proposal {
        trial: TrialId,
        /// The recorded configuration.
        found: Config,
        /// What the sampler proposes.
        expected: String,
    },
    /// The policy decides differently.
    #[error("{what}, expected {expected}")]
    Policy {
        /// The recorded decision.
        what: String,
        /// The recomputed decision.
        expected: String,
    },
}

/// The configuration that a new study tries first.
pub fn first_config(study: &Study) -> Option<Config> {
    match Suggestions::of(study).next(study) {
        Proposal::Begin(point) => Some(study.creation.spec.models.complete(point)),
        _ => None,
    }
}

/// Recomputes all decisions that follow today's rules, and returns their number.
///
/// # Errors
/// The first decision that differs.
pub fn check_decisions(journal: &[JournalEntry]) -> Result<usize, DecisionMismatch> {
    let first = journal.first().map(|entry| &entry.record);
    let Some(Record::StudyCreated(creation)) = first else {
        return Err(DecisionMismatch::Record(0));
    };
    let mut study = Study::new((**creation).clone());
    let mut suggestions = Suggestions::of(&study);
    let mut policy = policy(&creation.spec.search);
    let mut proposals = proposals_until_reopened(journal);
    let mut decisions = 0;
    for (index, entry) in journal.iter().enumerate().skip(1) {
        match &entry.record {
            _ if study.awaits_upgrade() => {}
            record if study.has_legs() && is_step(&study, &*policy, record) => {
                if study.rules == Some(RULES) {
                    decisions += 1;
                    check_step(&study, &mut suggestions, record)?;
                }
            }
            Record::TrialProposed {
                trial,
                config,
                from,
                origin: origin @ (None | Some(Origin::Repeat { .. })),
                ..
            } => {
                decisions += 1;
                let expected = match origin {
                    Some(origin) => {
                        other_repeat(&study, NextRepeat::Start(*origin, config.clone()))
                    }
                    None => other_proposal(&study, suggestions.next(&study), config, *from),
                };
                if let Some(expected) = expected {
                    let found = config.clone();
                    return Err(DecisionMismatch::Proposal { trial: *trial, found, expected });
                }
            }
            Record::EpochDecided { trial: id, epoch, decision, .. } => {
                let trial = study.trial(*id).ok_or(DecisionMismatch::Record(index))?;
                // The policy is not consulted again for an epoch that is repeated after a rollback.
                if *epoch > trial.decided && !trial.awaits_exit {
                    decisions += 1;
                    let proposed = study.trials.len();
                    let is_exhausted = !study.has_legs()
                        && proposed == proposals + (study.repeats + study.clones) as usize
                        && (proposed as u64) < study.search_end()
                        && suggestions.next(&study) == Proposal::Nothing;
                    let total = study.search_end().max(proposed as u64);
                    let total = if is_exhausted { proposed as u64 } else { total };
                    let trials = u32::try_from(total).unwrap_or(u32::MAX);
                    let boundary = Boundary { study: &study, trial: *id, epoch: *epoch, trials };
                    let expected = decide(&*policy, &boundary);
                    if expected != Some(*decision) {
                        let what = format!("{id} after {epoch}: {decision:?}");
                        let expected = format!("{expected:?}");
                        return Err(DecisionMismatch::Policy { what, expected });
                    }
                }
            }
            _ => {}
        }
        study.apply(entry).map_err(|_| DecisionMismatch::Record(index))?;
        match entry.record {
            Record::BudgetChanged { .. }
            | Record::TrialRetried { .. }
            | Record::TrialSteered { .. }
            | Record::SearchChanged(_)
            | Record::TrialRestarted { .. }
            | Record::TrialRevised { .. } => {
                suggestions = Suggestions::of(&study);
            }
            Record::PruningDropped => {
                suggestions = Suggestions::of(&study);
                policy = crate::policy::policy(&study.creation.spec.search);
            }
            Record::StudyRevised(_) => {
                suggestions = Suggestions::of(&study);
                proposals += proposals_until_reopened(&journal[index + 1..]);
            }
            Record::ConfigEnqueued { .. } => {
                proposals += proposals_until_reopened(&journal[index + 1..]);
            }
            _ => {}
        }
    }
    Ok(decisions)
}

/// Whether a record of a study with legs must be a step of `auto`.
fn is_step(study: &Study, policy: &dyn Policy, record: &Record) -> bool {
    match *record {
        Record::TrialProposed { origin, .. } => origin.is_none(),
        Record::EpochDecided { trial, epoch, leg, .. } => {
            let is_new = study.trial(trial).is_some_and(|it| epoch > it.decided && !it.awaits_exit);
            leg.is_some()
                || is_new && decide(policy, &Boundary { study, trial, epoch, trials: 0 }).is_none()
        }
        _ => matches!(record, Record::SearchEnded | Record::PruningDropped),
    }
}

fn check_step(
    study: &Study,
    suggestions: &mut Suggestions,
    record: &Record,
) -> Result<(), DecisionMismatch> {
    let mut next = |is_spare| legs::next(study, suggestions, is_spare).record;
    let expected = next(false);
    if expected.as_ref() == Some(record)
        || study.width().is_none() && next(true).as_ref() == Some(record)
    {
        return Ok(());
    }
    let expected = format!("{expected:?}");
    Err(match record {
        Record::TrialProposed { trial, config, .. } => {
            DecisionMismatch::Proposal { trial: *trial, found: config.clone(), expected }
        }
        _ => DecisionMismatch::Policy { what: format!("{record:?}"), expected },
    })
}

/// Describes the expected repeat, unless it is the recorded one.
fn other_repeat(study: &Study, recorded: NextRepeat) -> Option<String> {
    let expected = next_repeat(study);
    (expected != recorded).then(|| format!("{expected:?}"))
}

/// Describes the expected proposal, unless it is the recorded one.
fn other_proposal(
    study: &Study,
    expected: Proposal,
    config: &Config,
    from: Option<(TrialId, Epoch)>,
) -> Option<String> {
    let is_same = match &expected {
        Proposal::Begin(point) => {
            from.is_none() && study.creation.spec.models.complete(point.clone()) == *config
        }
        Proposal::GoOn(Successor { donor, epoch, config: whole }) => {
            from == Some((*donor, *epoch)) && whole == config
        }
        Proposal::Wait | Proposal::Nothing => false,
    };
    (!is_same).then(|| format!("{expected:?}"))
}

/// Counts the sampler's proposals before the next record that can give an exhausted sampler more to propose.
fn proposals_until_reopened(entries: &[JournalEntry]) -> usize {
    let records = entries.iter().map(|entry| &entry.record);
    let records = records.take_while(|record| {
        !matches!(record, Record::StudyRevised(_) | Record::ConfigEnqueued { .. })
    });
    records.filter(|record| matches!(record, Record::TrialProposed { origin: None, .. })).count()
}
