//! Operations on the cluster itself: its load, nodes, members, users, event log and backups.

use super::Service;
use crate::api::requests::{BackupRequest, UserRequest};
use crate::api::responses::{self, Ack, Running};
use crate::api::roles::Operation;
use crate::cluster::backup::back_up;
use crate::cluster::block_on;
use crate::cluster::trust::shared_account_warning;
use crate::error::Error;
use crate::format::text::bytes_text;
use crate::format::timestamp;
use std::path::Path;
use std::time::{Duration, Instant};
use wallaby_actors::clock::Clock;
use wallaby_actors::cluster::api_types::{
    EventInfo, MemberInfo, MembersInfo, NodeInfo, NodeState, Role, StudyInfo, VotersBody,
};
use wallaby_actors::cluster::operations;
use wallaby_core::cluster::user::{User, UserRole};
use wallaby_core::ids::{Digest, Timestamp};
use wallaby_data::diagnostic::counted;

/// How long a membership change is awaited. It is recorded before that.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(60);
const MEMBERS_POLL: Duration = Duration::from_millis(200);

const TOKEN_BYTES: usize = 24;
const TOKEN_DAYS_MAX: u64 = 36_500;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;

/// Nodes are given by name or ID.
#[derive(Clone, Copy)]
pub(crate) enum MemberChange<'a> {
    Promote(&'a str),
    Demote(&'a str),
    Remove(&'a str),
    Voters(u32),
}

impl MemberChange<'_> {
    fn is_done(self, members: &MembersInfo) -> bool {
        let matches =
            |member: &MemberInfo, node: &str| member.name == node || member.id.to_string() == node;
        match self {
            Self::Promote(node) => voters(members).any(|member| matches(member, node)),
            Self::Demote(node) => !voters(members).any(|member| matches(member, node)),
            Self::Remove(node) => !members.members.iter().any(|member| matches(member, node)),
            Self::Voters(count) => voters(members).count() == count as usize,
        }
    }
}

pub(crate) fn voters(members: &MembersInfo) -> impl Iterator<Item = &MemberInfo> {
    members.members.iter().filter(|member| matches!(member.role, Role::Leader | Role::Voter))
}

/// A random string that cannot be guessed.
pub(crate) fn new_token() -> Result<String, Error> {
    let mut bytes = [0; TOKEN_BYTES];
    getrandom::fill(&mut bytes).map_err(|error| Error::Unexpected(error.to_string()))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

impl Service {
    /// The status of one cluster study, or of all.
    pub(crate) fn status(&self, study: Option<&str>) -> Result<Vec<StudyInfo>, Error> {
        let client = self.records_client(Operation::ShowLoad)?;
        Ok(match study {
            Some(name) => vec![block_on(client.study(name))?],
            None => block_on(client.studies())?,
        })
    }

    pub(crate) fn units(&self, study: Option<&str>) -> Result<Vec<Running>, Error> {
        let client = self.client(Operation::ListUnits)?;
        let mut all = Vec::new();
        for info in self.status(study)?.iter().filter(|info| info.slots_in_use > 0) {
            let units = block_on(client.running(&info.name))?.into_iter();
            all.extend(units.map(|unit| Running { study: info.name.clone(), unit }));
        }
        Ok(all)
    }

    pub(crate) fn nodes(&self) -> Result<Vec<NodeInfo>, Error> {
        Ok(block_on(self.client(Operation::ListNodes)?.nodes())?)
    }

    pub(crate) fn members(&self) -> Result<MembersInfo, Error> {
        Ok(block_on(self.client(Operation::ListMembers)?.call(operations::list_members()))?)
    }

    /// All events from number `from` on. If there is none yet, waits up to `wait` for the first.
    pub(crate) fn events(
        &self,
        mut from: u64,
        mut wait: Duration,
    ) -> Result<Vec<EventInfo>, Error> {
        let client = self.records_client(Operation::ListEvents)?;
        let mut all = Vec::new();
        loop {
            let events = block_on(client.events(from, std::mem::take(&mut wait)))?;
            let Some(last) = events.last() else { return Ok(all) };
            from = last.number + 1;
            all.extend(events);
        }
    }

    pub(crate) fn drain(&self, node: &str) -> Result<Ack, Error> {
        let client = self.client(Operation::DrainNode)?;
        for warning in block_on(client.drain_warnings(node))?.iter() {
            self.warn(warning);
        }
        block_on(client.call(operations::drain_node(node)))?;
        Ok(Ack::new(format!(
            "{node} takes no more units, and exits once its running units have ended and other nodes have its files"
        )))
    }

    /// Waits until the change has taken effect, and returns the members.
    pub(crate) fn change_members(&self, change: MemberChange) -> Result<MembersInfo, Error> {
        use {MemberChange::*, Operation::*};
        match change {
            Promote(node) => {
                block_on(self.client(PromoteMember)?.call(operations::promote_member(node)))
            }
            Demote(node) => {
                block_on(self.client(DemoteMember)?.call(operations::demote_member(node)))
            }
            Remove(node) => {
                block_on(self.client(RemoveMember)?.call(operations::remove_member(node)))
            }
            Voters(voters) => block_on(
                self.client(SetVoters)?.call(operations::set_voters(&VotersBody { voters })),
            ),
        }?;
        let started = Instant::now();
        loop {
            let members = self.members()?;
            if change.is_done(&members) {
                return Ok(members);
            } else if started.elapsed() > MEMBERS_TIMEOUT {
                self.warn("recorded; it takes effect once enough nodes are online and up to date");
                return Ok(members);
            }
            std::thread::sleep(MEMBERS_POLL);
        }
    }

    pub(crate) fn users(&self) -> Result<Vec<responses::User>, Error> {
        let client = self.records_client(Operation::ListUsers)?;
        let users = block_on(client.call(operations::list_users()))?;
        let describe = |(name, user): (String, User)| responses::User {
            name,
            role: user.role,
            until: timestamp::iso(user.until),
        };
        Ok(users.into_iter().map(describe).collect())
    }

    /// The message is the user's new token.
    pub(crate) fn add_user(&self, name: &str, request: &UserRequest) -> Result<Ack, Error> {
        let client = self.client(Operation::AddUser)?;
        let days = request.days;
        if !(1..=TOKEN_DAYS_MAX).contains(&days) {
            return Err(Error::Usage(format!("--days {days}: expected 1 to {TOKEN_DAYS_MAX}")));
        }
        let token = new_token()?;
        let until = Timestamp(Clock::start().now().0 + days * DAY_MILLIS);
        let user = User { role: request.role, token: Digest::of(token.as_bytes()), until };
        block_on(client.call(operations::set_user(name, &user)))?;
        let until = timestamp::minute(until);
        self.warn(&format!("this token is shown once; it grants this role until {until} (UTC)"));
        let nodes =
            self.nodes().ok().filter(|_| request.role > UserRole::Viewer).unwrap_or_default();
        let shared =
            nodes.iter().filter(|node| node.shares_account && node.state != NodeState::Left);
        let shared: Vec<&str> = shared.map(|node| node.name.as_str()).collect();
        shared_account_warning(&shared).inspect(|warning| self.warn(warning));
        Ok(Ack::new(token))
    }

    pub(crate) fn remove_user(&self, name: &str) -> Result<Ack, Error> {
        block_on(self.client(Operation::RemoveUser)?.call(operations::remove_user(name)))?;
        Ok(Ack::new(format!("{name} is removed, and their token revoked")))
    }

    pub(crate) fn back_up(&self, file: &Path, request: &BackupRequest) -> Result<Ack, Error> {
        let client = self.records_client(Operation::BackUp)?;
        let written = block_on(back_up(&client, file, request.checkpoints))?;
        if written.missing > 0 {
            self.warn(&format!(
                "{} blobs were on no node: checkpoints that newer ones have replaced, or data of \
                 nodes that are offline",
                written.missing
            ));
        }
        let file = file.display();
        let size = bytes_text(written.bytes);
        Ok(Ack::new(format!(
            "{file}: {} and {}, {size}",
            counted(written.studies as u64, "study", "studies"),
            counted(written.blobs, "blob", "blobs")
        )))
    }
}
