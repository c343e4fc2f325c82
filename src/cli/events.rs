//! `wallaby events`.

use super::{CommandResult, connect, report};
use crate::cluster::ClusterArgs;
use crate::error::{Code, Error};
use crate::format::timestamp;
use clap::Args;
use serde_json::json;
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::time::Duration;
use wallaby_actors::cluster::api_types::EventInfo;
use wallaby_core::ids::Timestamp;
use wallaby_train::Registry;
use wallaby_util::backoff::Backoff;

/// The long-poll timeout of one request for events.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay before retrying an unreachable cluster.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Show a cluster's event log
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby events --cluster my-cluster
  wallaby events --follow
  wallaby events --json | jq -r 'select(.kind == \"study-deleted\") | .user'

The cluster keeps the latest 10000 events: nodes joining and leaving and why, leader elections, \
data transfers, and who submitted, paused, cancelled or deleted a study. Repeated events are \
merged and counted.")]
pub(super) struct EventsArgs {
    /// Stream new events until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Print each event as a line of JSON: number, at, kind, text, node, study, user and more
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn events(args: &EventsArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?;
    // Discover the other nodes, so that the client can fail over to them.
    service.nodes()?;
    let mut next = 0;
    let mut backoff = Backoff::constant(RETRY_DELAY);
    loop {
        let events = match service
            .events(next, if args.follow { LONG_POLL_TIMEOUT } else { Duration::ZERO })
        {
            Err(Error::Cluster(error)) if args.follow && error.is_outage() => {
                if backoff.retries() == 0 {
                    report(&error.to_string());
                }
                std::thread::sleep(backoff.next_delay());
                continue;
            }
            events => events?,
        };
        next = events.last().map_or(next, |last| last.number + 1);
        backoff.reset();
        let lines: String = events.iter().map(|event| line(event, args.json)).collect();
        match std::io::stdout().write_all(lines.as_bytes()) {
            Ok(()) if args.follow => {}
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                return Err(Error::file(Path::new("standard output"), error));
            }
            _ => return Ok(Code::Done),
        }
    }
}

fn line(event: &EventInfo, json: bool) -> String {
    if json {
        return format!("{}\n", json!(event));
    }
    let by = match (&event.user, &event.address) {
        (Some(user), Some(address)) => format!(" by {user} from {address}"),
        _ => String::new(),
    };
    let repeats = match event.repeats {
        0 => String::new(),
        repeats => format!(" ({repeats} times more shortly before)"),
    };
    format!("{}  {}{by}{repeats}\n", timestamp::iso(Timestamp(event.at)), event.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_line_shows_time_text_user_and_repeats() {
        let mut event = EventInfo {
            number: 3,
            at: 951_782_399_999,
            kind: "study-paused".to_owned(),
            text: "digits was paused".to_owned(),
            node: None,
            study: Some("digits".to_owned()),
            user: Some("ann@desk".to_owned()),
            address: Some("10.0.0.7".to_owned()),
            repeats: 0,
        };
        let shown = line(&event, false);
        assert_eq!(shown, "2000-02-28T23:59:59Z  digits was paused by ann@desk from 10.0.0.7\n");
        (event.user, event.address, event.repeats) = (None, None, 4);
        let shown = line(&event, false);
        assert!(shown.ends_with("digits was paused (4 times more shortly before)\n"), "{shown}");
        assert!(line(&event, true).contains("\"repeats\":4"));
    }
}
