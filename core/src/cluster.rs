//! The cluster's state machines: several studies under one leader, on nodes that join and leave.
//!
//! The [`Coordinator`] owns one engine per study and the state they share: the live nodes, the
//! location of each blob, and the allocation of slots. Like an engine, it takes events, emits
//! commands, and never reads a clock. The [`Catalog`] is the fold over the cluster's journal. Every
//! voter keeps one, and a new coordinator starts from it.

mod bootstrap;
mod catalog;
mod cause;
mod coordinator;
pub mod event_log;
pub mod forming;
pub mod label;
mod leader;
mod members;
mod message;
pub mod node;
pub mod pace;
mod placement;
mod reachability;
mod record;
pub mod rejoin;
pub mod scale;
mod share;
mod superseded;
pub mod takeover;
pub mod user;
mod voters;

pub use bootstrap::{Bootstrap, BootstrapAction, ClusterId, ClusterStatus};
pub use catalog::{Catalog, CatalogEntry, CatalogError};
pub use cause::StallCause;
pub use coordinator::{
    ClusterCommand, ClusterEvent, Coordinator, CopyPurpose, FindOrigins, Housekeeping, Ticket,
    check_quorum_without, no_quorum_cause,
};
pub use leader::{Leader, LeaderCommand, TransferredBytes};
pub use members::{Members, MembershipCommand, NamedMember, VOTERS, is_valid_voter_count};
pub use message::{Incarnation, LeaderMessage, Message, NodeMessage, NodeReport, Origin};
pub use placement::{NodeCapacity, Placement, place};
pub use reachability::{LivenessChange, NodeLiveness, Reachability};
pub use record::{ClusterRecord, DEFAULT_PRIORITY, DesiredState, PRIORITIES, StudyId};
pub use superseded::Superseded;
pub use voters::{NodeObservation, VoterChange, VoterPlanner};

pub mod connectivity;
pub mod leaderless;
