//! `wallaby user`: manages access to a cluster's dashboard and REST API.

use super::{CommandResult, acknowledge, connect, show};
use crate::api::requests::{TOKEN_DAYS, UserRequest};
use crate::api::responses::User;
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::table::aligned;
use crate::format::{json, timestamp};
use clap::{Args, Subcommand, ValueEnum};
use wallaby_core::cluster::user::UserRole;
use wallaby_train::Registry;

/// Manage a cluster's users and their access tokens
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby user add ann --role user --days 90
  wallaby user list
  wallaby user remove ann

Users log in with a token instead of the cluster's secret. A node serves them the dashboard and \
REST API if `node.web` is set.")]
pub(super) struct UserCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a user, or replace their token, and print the token
    #[command(after_help = "Example:\n  wallaby user add ann --role viewer")]
    Add {
        /// The user name, as shown in the event log
        #[arg(value_name = "NAME")]
        name: String,
        /// The user's role
        #[arg(long, value_enum, default_value_t = Role::User)]
        role: Role,
        /// Days until the token expires
        #[arg(long, value_name = "N", default_value_t = TOKEN_DAYS)]
        days: u64,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// List the users
    #[command(after_help = "Example:\n  wallaby user list --json")]
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Print a JSON array of objects: name, role, until
        #[arg(long)]
        json: bool,
    },
    /// Remove a user and revoke their token
    #[command(after_help = "Example:\n  wallaby user remove ann")]
    Remove {
        /// The user name
        #[arg(value_name = "NAME")]
        name: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Read-only access
    Viewer,
    /// Also submit and control studies
    User,
    /// Also administer the cluster
    Admin,
}

pub(super) fn user(args: &UserCommand, registry: &Registry) -> CommandResult {
    match &args.action {
        Action::Add { name, role, days, cluster } => {
            let role = match role {
                Role::Viewer => UserRole::Viewer,
                Role::User => UserRole::User,
                Role::Admin => UserRole::Admin,
            };
            acknowledge(
                &connect(cluster, registry)?.add_user(name, &UserRequest { role, days: *days })?,
            )
        }
        Action::List { cluster, json } => {
            let users = connect(cluster, registry)?.users()?;
            show(&if *json { json::text(&users) } else { table(&users) });
            Ok(Code::Done)
        }
        Action::Remove { name, cluster } => {
            acknowledge(&connect(cluster, registry)?.remove_user(name)?)
        }
    }
}

fn table(users: &[User]) -> String {
    let row = |user: &User| {
        vec![user.name.clone(), user.role.to_string(), timestamp::minute_of_iso(&user.until)]
    };
    let head = ["user", "role", "until"].map(str::to_owned).to_vec();
    aligned(&std::iter::once(head).chain(users.iter().map(row)).collect::<Vec<_>>())
}
