//! Authorisation, for the service, the REST API and token logins. The role that each operation needs
//! is declared in [`wallaby_actors::cluster::operations`].

use crate::error::Error;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use wallaby_core::cluster::user::UserRole;

pub(crate) use wallaby_actors::cluster::operations::Operation;

/// On whose behalf the service acts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Caller {
    /// The user who started this process: the CLI, Python, or the holder of `wallaby ui`'s URL.
    Owner,
    /// A cluster user at a node. Runs no code in the service, and reads no file outside `uploads`.
    User { name: String, role: UserRole, uploads: PathBuf },
}

impl Caller {
    pub(crate) fn authorize(&self, operation: Operation) -> Result<(), Error> {
        let Self::User { role, .. } = self else { return Ok(()) };
        match operation.role() {
            Some(needed) if *role >= needed => Ok(()),
            Some(needed) => {
                Err(Error::Forbidden(format!("expected a user with the role {needed}, not {role}")))
            }
            None => Err(Error::Forbidden(
                "not available on a node: use `wallaby ui` or the command line".to_owned(),
            )),
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        let Self::User { name, .. } = self else { return None };
        Some(name)
    }

    pub(crate) fn role(&self) -> UserRole {
        let Self::User { role, .. } = self else { return UserRole::Admin };
        *role
    }

    /// The only folder from which this caller's data may be read, if there is such a limit.
    pub(crate) fn confinement(&self) -> Option<PathBuf> {
        let Self::User { uploads, .. } = self else { return None };
        Some(uploads.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_includes_the_lower_ones_and_none_includes_the_owner() {
        use Operation::*;
        let allowed = |caller: Caller| {
            [ListTrials, ExtendStudy, DrainNode, VerifyTrial]
                .map(|operation| caller.authorize(operation).is_ok())
        };
        let user = |role| Caller::User { name: "ann".to_owned(), role, uploads: PathBuf::new() };
        assert_eq!(allowed(user(UserRole::Viewer)), [true, false, false, false]);
        assert_eq!(allowed(user(UserRole::User)), [true, true, false, false]);
        assert_eq!(allowed(user(UserRole::Admin)), [true, true, true, false]);
        assert_eq!(allowed(Caller::Owner), [true; 4]);
    }
}
