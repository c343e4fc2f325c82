//! The cluster's state machines: several studies under one leader, on nodes that join and leave.
//!
//! The [`Coordinator`] owns one engine per study and the state they share: the live nodes, the
//! location of each blob, and the allocation of slots. Like an engine, it takes events, emits
//! commands, and never reads a clock. The [`Catalog`] is the fold over the cluster's journal. Every
//! voter keeps one, and a new coordinator starts from it.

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
