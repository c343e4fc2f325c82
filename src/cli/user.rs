//! `wallaby user`: who may use the pages of a cluster.

use super::{Outcome, report, show};
use crate::cluster::{ClusterArgs, block_on};
use crate::error::{Code, Error};
use crate::moment;
use crate::table::aligned;
use crate::web::new_token;
use crate::{json, printed};
use clap::{Args, Subcommand, ValueEnum};
use std::collections::BTreeMap;
use wallaby_actors::clock::Clock;
use wallaby_core::cluster::user::{Rights, User};
use wallaby_core::ids::{Digest, Moment};

const DAY: u64 = 24 * 60 * 60 * 1000;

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
        #[arg(long, value_name = "N", default_value_t = 365)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36500))]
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

pub(super) fn user(args: &UserCommand) -> Outcome {
    match &args.action {
        Action::Add { name, role, days, cluster } => {
            let token = new_token().map_err(|error| Error::Unexpected(error.to_string()))?;
            let rights = match role {
                Role::Viewer => Rights::Viewer,
                Role::User => Rights::User,
                Role::Admin => Rights::Admin,
            };
            let until = Moment(Clock::start().now().0 + days * DAY);
            let user = User { rights, token: Digest::of(token.as_bytes()), until };
            let client = cluster.client()?;
            block_on(async { Ok(client.set_user(name, &user).await?) })?;
            show(&format!("{token}\n"));
            let end = moment::minute(until);
            report(&format!("this token is shown once; it grants this role until {end} (UTC)"));
        }
        Action::List { cluster, json } => {
            let client = cluster.client()?;
            let users = block_on(async { Ok(client.users().await?) })?;
            show(&if *json { in_json(&users) } else { table(&users) });
        }
        Action::Remove { name, cluster } => {
            let client = cluster.client()?;
            block_on(async { Ok(client.remove_user(name).await?) })?;
            show(&format!("{name} is no user any more\n"));
        }
    }
    Ok(Code::Done)
}

fn in_json(users: &BTreeMap<String, User>) -> String {
    let one = |(name, user): (&String, &User)| printed::User {
        name: name.clone(),
        role: user.rights,
        until: moment::iso(user.until),
    };
    json::text(users.iter().map(one).collect::<Vec<_>>())
}

fn table(users: &BTreeMap<String, User>) -> String {
    let row = |(name, user): (&String, &User)| {
        vec![name.clone(), user.rights.to_string(), moment::minute(user.until)]
    };
    let head = ["user", "role", "until"].map(str::to_owned).to_vec();
    aligned(&std::iter::once(head).chain(users.iter().map(row)).collect::<Vec<_>>())
}
