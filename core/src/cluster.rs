//! The deciding half of a cluster: several studies under one leader, on nodes that come and go.
//!
//! The [`Coordinator`] owns an engine for each study and everything they share: which nodes there
//! are, which blobs lie where, who gets the next slot. Like an engine it takes events, answers
//! with commands, and never reads a clock. The [`Catalog`] is the fold over the cluster's journal,
//! which every voter keeps; a new coordinator is made from it.

mod catalog;
mod cause;
mod coordinator;
pub mod diary;
mod founding;
pub mod label;
mod leader;
mod letter;
mod members;
pub mod node;
pub mod pace;
mod placement;
mod reachability;
mod record;
pub mod scale;
mod share;
mod superseded;
pub mod user;
mod voters;

pub use catalog::{Catalog, CatalogError, Listed};
pub use cause::Cause;
pub use coordinator::{
    ClusterCommand, ClusterEvent, Coordinator, FindOrigins, Purpose, Ticket, want_of_majority,
};
pub use founding::{Belonging, ClusterId, Founding, Step as FoundingStep, is_given_up};
pub use leader::{Leader, LeaderCommand, Moved};
pub use letter::{Letter, Life, News, Order, Origin, Report};
pub use members::{MemberOrder, Members, Named, VOTERS, is_voters};
pub use placement::{Placement, Room, place};
pub use reachability::{Presence, Reachability, Sight};
pub use record::{ClusterRecord, PRIORITIES, PRIORITY, StudyId, Wanted};
pub use superseded::Superseded;
pub use voters::{Polls, Seen, VoterChange};
