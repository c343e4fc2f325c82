//! `wallaby login` and `wallaby logout`.

use super::{CommandResult, report, show};
use crate::cluster::config::ClusterConfig;
use crate::cluster::login::{Login, forget};
use crate::cluster::{Client, block_on};
use crate::error::{Code, Error};
use clap::Args;
use console::Term;
use serde_json::Value as Json;
use std::io::IsTerminal;
use std::path::PathBuf;
use wallaby_http::ask;

/// Log in to a cluster with a token instead of its secret
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby login http://10.0.0.1:7780
  wallaby login https://wallaby.example.com < token.txt

An administrator creates the token with `wallaby user add NAME`. Until `wallaby logout`, \
commands that name no cluster use this one, with the permissions of the token's role.")]
pub(super) struct LoginArgs {
    /// The URL of a node's dashboard
    #[arg(value_name = "ADDRESS")]
    address: String,
}

/// Remove the token saved by `wallaby login`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  wallaby logout")]
pub(super) struct LogoutArgs {}

/// The maximum number of ports probed in a node's port range.
const PORTS_MAX: usize = 64;

pub(super) fn login(args: &LoginArgs) -> CommandResult {
    let address = args.address.trim_end_matches('/');
    if !address.starts_with("http://") && !address.starts_with("https://") {
        let expected = "expected the URL of a node's dashboard, such as http://10.0.0.1:7780";
        return Err(Error::Usage(format!("{address:?}: {expected}")));
    }
    let file = login_file()?;
    let mut login = Login { addresses: vec![address.to_owned()], token: read_token()? };
    // Test the token from a temporary file, so that a failure keeps the previous login.
    let candidate = file.with_file_name("login-new.json");
    login.write(&candidate)?;
    let config = ClusterConfig {
        secret_file: candidate.clone(),
        seeds: login.addresses.clone(),
        mirror: None,
    };
    let nodes = Client::new(config).map_err(Error::from);
    let nodes = nodes.and_then(|client| Ok(block_on(client.nodes())?));
    forget(&candidate)?;
    let nodes = nodes?;
    let challenge = Challenge::fetch(address, &login.token)?;
    for other in nodes.iter().filter_map(|node| node.web.as_deref()).flat_map(addresses) {
        if !login.addresses.contains(&other) && challenge.is_answered_by(&other) {
            login.addresses.push(other);
        }
    }
    login.write(&file)?;
    let nodes = nodes.len();
    show(&format!("{address}: a cluster of {nodes} nodes, which commands now use by default\n"));
    if login.addresses.len() == 1 && nodes > 1 {
        report("no other node's dashboard is reachable from here");
    }
    Ok(Code::Done)
}

/// A challenge that only nodes of this cluster can answer, so that the token is sent to no other
/// server.
struct Challenge {
    nonce: String,
    expected_response: String,
}

impl Challenge {
    fn fetch(address: &str, token: &str) -> Result<Self, Error> {
        let headers = [("Authorization", format!("Bearer {token}"))];
        let response = ask("GET", &format!("{address}/session"), &headers, std::io::empty(), 0);
        let response =
            response.map_err(|error| Error::Unexpected(format!("{address}: {error}")))?;
        let response: Json = serde_json::from_slice(response.body()).unwrap_or_default();
        let text = |name: &str| response[name].as_str().unwrap_or_default().to_owned();
        Ok(Self { nonce: text("nonce"), expected_response: text("answer") })
    }

    fn is_answered_by(&self, address: &str) -> bool {
        let url = format!("{address}/alive?{}", self.nonce);
        let response = ask("GET", &url, &[], std::io::empty(), 0);
        response.is_ok_and(|response| {
            !self.expected_response.is_empty()
                && *response.body() == self.expected_response.as_bytes()
        })
    }
}

/// Expands a node's web address, which may have a port range, into candidate addresses.
fn addresses(web: &str) -> Vec<String> {
    let (host, ports) = web.rsplit_once(':').unwrap_or((web, ""));
    let (from, to) = ports.split_once('-').unwrap_or((ports, ports));
    let (Ok(from), Ok(to)) = (from.parse::<u16>(), to.parse::<u16>()) else { return Vec::new() };
    (from..=to).take(PORTS_MAX).map(|port| format!("{host}:{port}")).collect()
}

pub(super) fn logout(_: &LogoutArgs) -> CommandResult {
    let message = if forget(&login_file()?)? { "logged out\n" } else { "there is no login\n" };
    show(message);
    Ok(Code::Done)
}

fn login_file() -> Result<PathBuf, Error> {
    let message = "no place for a login, expected a folder in the variable HOME or XDG_CONFIG_HOME";
    Login::file().ok_or_else(|| Error::Usage(message.to_owned()))
}

/// Reads the token from standard input: arguments are visible to other users of the machine.
fn read_token() -> Result<String, Error> {
    let read_error = |source| Error::file("standard input".as_ref(), source);
    let mut text = String::new();
    if std::io::stdin().is_terminal() {
        let term = Term::stderr();
        term.write_str("token: ").map_err(read_error)?;
        text = term.read_secure_line().map_err(read_error)?;
    } else {
        std::io::stdin().read_line(&mut text).map_err(read_error)?;
    }
    match text.trim() {
        "" => {
            Err(Error::Usage("no token, expected one as `wallaby user add` prints it".to_owned()))
        }
        token => Ok(token.to_owned()),
    }
}
