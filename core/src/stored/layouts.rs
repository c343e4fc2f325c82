//! The types of format 2, exactly as released. Frozen: stored studies depend on every line.

use super::format2::Layout::{
    self, Bool, Digest, Enum, Float, Int, List, Map, Optional, Struct, Text, Uint, Value,
};

const NO_FIELDS: &[Layout] = &[];

pub(super) const VALUE: Layout = Enum(&[&[Bool], &[Int], &[Float], &[Text], &[List(&Value)]]);
const CONFIG: Layout = Map(&Text, &Value);

const SCALE: Layout = Enum(&[&[], &[], &[Float]]);
const DOMAIN: Layout = Enum(&[
    &[List(&Value)],                         // Choice
    &[List(&Value)],                         // Ordered
    &[Int, Int, SCALE, Optional(&Uint)],     // Int
    &[Float, Float, SCALE, Optional(&Uint)], // Float
]);
const CONDITION: Layout = Struct(&[Text, List(&Value)]);
const SPACE: Layout = Struct(&[Map(&Text, &DOMAIN), Map(&Text, &List(&CONDITION)), List(&Text)]);
const POLICY: Layout = Enum(&[
    &[],                                  // None
    &[Uint, Uint],                        // Median
    &[Uint, Uint, Uint],                  // Halving
    &[Uint, Uint, Uint],                  // Hyperband
    &[Uint, Uint],                        // Asha
    &[Uint, Uint, Enum(&[NO_FIELDS; 2])], // Population
]);
const SEARCH: Layout = Struct(&[
    SPACE,                                  // space
    Enum(&[NO_FIELDS; 7]),                  // sampler
    POLICY,                                 // policy
    Optional(&Uint),                        // patience
    Optional(&Uint),                        // concurrency
    Enum(&[&[Uint], &[]]),                  // inputs
    List(&Text),                            // shaping
    List(&CONFIG),                          // first
    List(&Struct(&[CONFIG, List(&Float)])), // known
]);
const OBJECTIVE: Layout = Struct(&[Text, Enum(&[NO_FIELDS; 2])]);
const BUDGET: Layout =
    Struct(&[Optional(&Uint), Uint, Optional(&Uint), Optional(&Uint), Optional(&Float), Uint]);
const SPEC: Layout = Struct(&[
    Text,                  // name
    Uint,                  // seed
    List(&CONFIG),         // models
    SEARCH,                // search
    OBJECTIVE,             // objective
    List(&OBJECTIVE),      // others
    List(&Text),           // limits
    BUDGET,                // budget
    Enum(&[NO_FIELDS; 2]), // order
]);
const BLOB: Layout = Struct(&[Digest, Uint, Uint]);
const MANIFEST: Layout = Struct(&[List(&BLOB), BLOB, Optional(&BLOB), Text]);
const CREATION: Layout = Struct(&[SPEC, MANIFEST, Text, Digest]);

const PAIR: Layout = Struct(&[Uint, Uint]);
const SLOT: Layout = PAIR;
const FENCE: Layout = PAIR;
const UNIT: Layout = Struct(&[Uint, Uint, Enum(&[&[Uint], &[]])]);
const OUTPUT: Layout = Struct(&[Digest, Uint, Map(&Text, &Float), Uint]);
const FAILURE: Layout = Enum(&[
    &[Text],         // Diverged
    &[Text],         // Refused
    &[Text],         // Panicked
    &[Text],         // Program
    &[],             // TrainerLost
    &[Text],         // StorageFull
    &[Digest, Text], // StateUnusable
    &[Text],         // StorageBroken
    &[Text],         // DataUnusable
    &[],             // Stopped
    &[Text],         // Hung
]);
const RECORD: Layout = Enum(&[
    &[CREATION],                                      // StudyCreated
    &[Uint, Digest],                                  // TermBegan
    &[Uint, CONFIG, Optional(&PAIR)],                 // TrialProposed
    &[CONFIG],                                        // ConfigEnqueued
    &[BUDGET],                                        // BudgetChanged
    &[Struct(&[UNIT, FENCE, SLOT, Uint, OUTPUT])],    // UnitCommitted
    &[Uint, Uint, Enum(&[NO_FIELDS; 2])],             // EpochDecided
    &[UNIT, FENCE, SLOT, FAILURE, PAIR],              // UnitFailed
    &[Uint, Uint, Uint],                              // TrialRolledBack
    &[Uint, Enum(&[&[], &[], &[], &[FAILURE], &[]])], // TrialEnded
    &[Enum(&[&[], &[Text], &[Text], &[Text]])],       // StudyPaused
    &[],                                              // StudyResumed
    &[Enum(&[NO_FIELDS; 5])],                         // StudyEnded
]);
pub(crate) const ENTRY: Layout = Struct(&[Uint, RECORD]);

const ROLE: Layout = Enum(&[NO_FIELDS; 3]);
const EVENT_KIND: Layout = Enum(&[
    &[Uint, Uint, Text],                        // NodeJoined
    &[Uint, Uint, Text, Enum(&[NO_FIELDS; 4])], // NodeLeft
    &[Text],                                    // NodeDrained
    &[Uint, Text, Uint],                        // LeaderElected
    &[Text, Enum(&[NO_FIELDS; 3])],             // MemberChanged
    &[Text],                                    // DataMoved
    &[Text],                                    // StudySubmitted
    &[Text],                                    // StudyPaused
    &[Text],                                    // StudyResumed
    &[Text],                                    // StudyExtended
    &[Text],                                    // StudyCancelled
    &[Text, Uint],                              // StudyPrioritised
    &[Text],                                    // StudyDeleted
    &[Text, Optional(&ROLE)],                   // UserChanged
    &[Text, Text],                              // WebhookFailed
    &[Text],                                    // StudyEnqueued
    &[Text],                                    // StudyLabelled
]);
const EVENT_LOG_ENTRY: Layout =
    Struct(&[Uint, Uint, EVENT_KIND, Optional(&Struct(&[Text, Text])), Uint]);
const LABEL: Layout = Struct(&[Text, Text, List(&Text), Bool, Map(&Uint, &Text)]);
pub(crate) const CLUSTER_RECORD: Layout = Enum(&[
    &[Uint, Uint, Optional(&Uint)],                    // Bootstrapped
    &[Uint, Text, Uint],                               // NodeNamed
    &[Enum(&[&[Uint], &[Uint], &[Uint], &[Uint]])],    // MembersOrdered
    &[Uint, ENTRY],                                    // Study
    &[Uint, List(&List(&Uint))],                       // Placed
    &[Uint, Uint],                                     // Prioritised
    &[Uint, Enum(&[NO_FIELDS; 3])],                    // StateRequested
    &[Uint],                                           // Removed
    &[EVENT_LOG_ENTRY],                                // Logged
    &[Text, Optional(&Struct(&[ROLE, Digest, Uint]))], // UserSet
    &[Uint, LABEL],                                    // Labelled
    &[Uint, Uint],                                     // Notified
]);

const ATTEMPT: Layout = Struct(&[SLOT, UNIT, FENCE, Optional(&Digest)]);
pub(crate) const UNIT_NOTE: Layout = Struct(&[Uint, ATTEMPT]);
pub(crate) const EVENT: Layout = Enum(&[
    &[Uint, Uint, Struct(&[Uint, Map(&Uint, &Uint), Bool])], // NodeJoined
    &[Uint],                                                 // NodeSuspected
    &[Uint],                                                 // NodeTrusted
    &[Uint],                                                 // NodeDraining
    &[Uint, Uint],                                           // NodeLeft
    &[SLOT],                                                 // SlotLost
    &[Uint, Digest],                                         // StateStored
    &[ATTEMPT],                                              // UnitRunning
    &[ATTEMPT, OUTPUT],                                      // UnitFinished
    &[ATTEMPT, FAILURE],                                     // UnitFailed
    &[Uint],                                                 // Appended
    &[],                                                     // PauseRequested
    &[],                                                     // ResumeRequested
    &[],                                                     // CancelRequested
    &[CONFIG],                                               // ConfigRequested
    &[BUDGET],                                               // BudgetRequested
    &[],                                                     // Ticked
]);
