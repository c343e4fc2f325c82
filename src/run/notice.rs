//! Watches a cloud's metadata service for its preemption notice, and turns that into SIGTERM.

use crate::study_file::cloud::Cloud;
use crate::system::signals;
use crate::system::stderr::report;
use serde_json::Value as Json;
use std::io;
use std::time::Duration;

/// All three clouds serve their metadata here.
const SERVICE: &str = "http://169.254.169.254";
/// Replaces it, for a test or a proxy.
const SERVICE_VARIABLE: &str = "WALLABY_METADATA_URL";

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The first request enables Azure's Scheduled Events, which can take two minutes.
const ENABLING_TIMEOUT: Duration = Duration::from_secs(150);
/// After this many failures in a row, the user is told.
const FAILURES_MAX: u32 = 3;

/// The events of Azure after which the process is gone. A `Freeze` only pauses the machine.
const AZURE_ENDS: [&str; 4] = ["Preempt", "Terminate", "Reboot", "Redeploy"];

struct Watcher {
    cloud: Cloud,
    service: String,
    /// On EC2 the session's token, and on Azure the machine's name. It is fetched again after a failure.
    credential: Option<String>,
    has_answered: bool,
}

/// Polls on a thread of its own, until the notice arrives. Call it after the signal handlers are installed.
pub(crate) fn watch(cloud: Cloud) {
    let service = std::env::var(SERVICE_VARIABLE).unwrap_or_else(|_| SERVICE.to_owned());
    let mut watcher = Watcher { cloud, service, credential: None, has_answered: false };
    std::thread::spawn(move || {
        let mut failures = 0;
        while !signals::is_terminating() {
            match watcher.has_notice() {
                Ok(true) => {
                    report("the cloud has given notice that it takes this machine back");
                    return signals::terminate_once();
                }
                Ok(false) => (failures, watcher.has_answered) = (0, true),
                Err(error) => {
                    (failures, watcher.credential) = (failures + 1, None);
                    if failures == FAILURES_MAX {
                        report(&watcher.warning(&error));
                    }
                }
            }
            std::thread::sleep(INTERVAL);
        }
    });
}

/// An unknown response must not pass for the absence of a notice.
fn unexpected(expected: &str) -> io::Error {
    io::Error::other(format!("unexpected response, expected {expected}"))
}

impl Watcher {
    fn has_notice(&mut self) -> io::Result<bool> {
        match self.cloud {
            Cloud::Ec2 => {
                let lifetime = ("X-aws-ec2-metadata-token-ttl-seconds", "21600");
                let token = self.credential("PUT", "latest/api/token", lifetime)?;
                let header = ("X-aws-ec2-metadata-token", token.as_str());
                let action =
                    self.ask("GET", "latest/meta-data/spot/instance-action", header, TIMEOUT);
                match action {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
                    // A machine that hibernates goes on where it was.
                    action => Ok(serde_json::from_str::<Json>(&action?)?["action"] != "hibernate"),
                }
            }
            Cloud::Azure => {
                let header = ("Metadata", "true");
                let path = "metadata/instance/compute/name?api-version=2021-02-01&format=text";
                let name = self.credential("GET", path, header)?;
                let timeout = if self.has_answered { TIMEOUT } else { ENABLING_TIMEOUT };
                let events = self.ask(
                    "GET",
                    "metadata/scheduledevents?api-version=2020-07-01",
                    header,
                    timeout,
                )?;
                // The machines of a scale set see each other's events.
                let ends_this = |event: &Json| {
                    let mut machines = event["Resources"].as_array().into_iter().flatten();
                    AZURE_ENDS.iter().any(|kind| event["EventType"] == *kind)
                        && machines
                            .any(|it| it.as_str().is_some_and(|it| it.eq_ignore_ascii_case(&name)))
                };
                let events: Json = serde_json::from_str(&events)?;
                let all =
                    events["Events"].as_array().ok_or_else(|| unexpected("a list of Events"))?;
                Ok(all.iter().any(ends_this))
            }
            Cloud::Gce => {
                let header = ("Metadata-Flavor", "Google");
                match &*self.ask("GET", "computeMetadata/v1/instance/preempted", header, TIMEOUT)? {
                    "TRUE" => Ok(true),
                    "FALSE" => Ok(false),
                    _ => Err(unexpected("TRUE or FALSE")),
                }
            }
        }
    }

    fn credential(&mut self, method: &str, path: &str, header: (&str, &str)) -> io::Result<String> {
        let known =
            self.credential.take().map_or_else(|| self.ask(method, path, header, TIMEOUT), Ok)?;
        Ok(self.credential.insert(known).clone())
    }

    fn ask(
        &self,
        method: &str,
        path: &str,
        header: (&str, &str),
        timeout: Duration,
    ) -> io::Result<String> {
        let url = format!("{}/{path}", self.service.trim_end_matches('/'));
        match wallaby_http::ask_metadata(method, &url, &[(header.0, header.1.to_owned())], timeout)?
        {
            (200, body) => Ok(body.trim().to_owned()),
            (status, _) => {
                let kind =
                    if status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
                Err(io::Error::new(kind, format!("HTTP {status} for /{path}")))
            }
        }
    }

    fn warning(&self, error: &io::Error) -> String {
        let hint = match self.cloud {
            Cloud::Ec2 => ", and in a container that the instance's metadata hop limit is 2",
            _ => "",
        };
        format!(
            "warning: a preemption notice would be missed: {}: {error}; check that `notice` names this \
             machine's cloud{hint}",
            self.service
        )
    }
}
