//! Measures slot utilisation and unit throughput.

use super::local::{LocalCluster, NODES, leader};
use super::row::Row;
use super::watch::Tail;
use super::{POLL_INTERVAL, WAIT_TIMEOUT};
use crate::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_core::ids::Timestamp;
use wallaby_core::record::{Commit, Record};

/// How long units are counted.
const WINDOW: Duration = Duration::from_secs(20);

/// How long utilisation is measured, in milliseconds of the leader's clock.
const UTILISATION_WINDOW_MILLIS: u64 = 60_000;

/// How long to keep reading records after the window, so that units started in it are complete.
const GRACE_MILLIS: u64 = 10_000;

/// Units per slot that must finish before the measurement starts.
const WARM_UP_UNITS: u64 = 4;

/// The timeout for collecting the records of the utilisation window.
const UTILISATION_TIMEOUT: Duration = Duration::from_secs(240);

/// Waits until at least `units` units of a study are committed, and returns the count.
///
/// # Errors
/// That takes more than a minute.
pub(super) async fn wait_for_units(
    local: &LocalCluster,
    study: &str,
    units: u64,
) -> Result<u64, Error> {
    let started = Instant::now();
    loop {
        // Other nodes may learn of a new study slightly later than the one that accepted it.
        let done = match local.client().study(study).await {
            Ok(info) => info.units_done,
            Err(error) if started.elapsed() > WAIT_TIMEOUT => return Err(error.into()),
            Err(_) => 0,
        };
        if done >= units {
            return Ok(done);
        }
        if started.elapsed() > WAIT_TIMEOUT {
            let seconds = WAIT_TIMEOUT.as_secs();
            let message = format!("{done} units of {study} within {seconds} s, expected {units}");
            return Err(Error::TimedOut(message));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Measures committed units per second.
///
/// # Errors
/// The study does not start.
pub(super) async fn throughput(
    local: &LocalCluster,
    study: &str,
    name: &str,
) -> Result<Row, Error> {
    let before = wait_for_units(local, study, 50).await?;
    let started = Instant::now();
    sleep(WINDOW).await;
    let after = local.client().study(study).await?.units_done;
    let rate = after.saturating_sub(before) as f64 / started.elapsed().as_secs_f64();
    Ok(Row::new(name, Some(rate), "1/s"))
}

/// Measures the idle and waiting fractions of slot time over one minute.
///
/// # Errors
/// The study does not start, or makes no progress.
pub(super) async fn utilisation(local: &LocalCluster, study: &str) -> Result<Vec<Row>, Error> {
    wait_for_units(local, study, WARM_UP_UNITS * u64::from(NODES)).await?;
    let nodes = local.client().nodes().await?;
    let mut tail = Tail::from_now(local, &leader(&nodes)?.api, study).await?;
    let started = Instant::now();
    let mut spans = Vec::new();
    let mut bytes = 0;
    while !covers_window(&spans) {
        if started.elapsed() > UTILISATION_TIMEOUT {
            return Err(Error::TimedOut(format!("{study} makes no progress")));
        }
        for entry in tail.poll().await.unwrap_or_default() {
            if let Record::UnitCommitted(commit) = &entry.record {
                bytes = commit.output.bytes;
                spans.push(Span::new(commit, entry.at));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    let (idle, waiting) = idle_and_waiting_fractions(&spans, NODES);
    let megabytes = bytes as f64 / 1e6;
    // The row's name gives the measured checkpoint size, not the intended one.
    let row = |label: &str, fraction: f64| {
        Row::new(&format!("{label}, checkpoints of {megabytes:.1} MB"), Some(100.0 * fraction), "%")
    };
    Ok(vec![row("idle slots", idle), row("slots waiting", waiting).with_goal(1.0)])
}

/// The time for which a unit occupied its slot, in milliseconds of the leader's clock.
#[derive(Debug, Clone, Copy)]
struct Span {
    assigned: u64,
    /// The estimated start: the time of its record minus its reported duration.
    started: u64,
    recorded: u64,
}

impl Span {
    fn new(commit: &Commit, at: Timestamp) -> Self {
        let assigned = commit.started.0;
        let recorded = at.0;
        let started = recorded.saturating_sub(commit.output.millis).max(assigned);
        Self { assigned, started, recorded }
    }
}

/// The measurement window, which starts at the first record.
fn window(spans: &[Span]) -> Option<(u64, u64)> {
    let first = spans.first()?.recorded;
    Some((first, first + UTILISATION_WINDOW_MILLIS))
}

fn covers_window(spans: &[Span]) -> bool {
    let end = window(spans).map(|(_, end)| end + GRACE_MILLIS);
    end.is_some_and(|end| spans.last().is_some_and(|last| last.recorded >= end))
}

/// Returns two fractions of slot time in the window: no unit was running, and a unit was assigned
/// but not yet running.
fn idle_and_waiting_fractions(spans: &[Span], slots: u32) -> (f64, f64) {
    let Some((start, end)) = window(spans) else { return (1.0, 0.0) };
    let within = |from: u64, to: u64| to.min(end).saturating_sub(from.max(start));
    let ran: u64 = spans.iter().map(|span| within(span.started, span.recorded)).sum();
    let waited: u64 = spans.iter().map(|span| within(span.assigned, span.started)).sum();
    let total = (u64::from(slots) * (end - start)) as f64;
    (1.0 - ran as f64 / total, waited as f64 / total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utilisation_counts_only_run_time_inside_the_window() {
        let span = |assigned, started, recorded| Span { assigned, started, recorded };
        // The window is 1,000 to 61,000.
        let spans = [
            span(0, 100, 1000),
            span(1000, 1600, 31_000),
            span(31_000, 31_000, 55_000),
            span(55_000, 58_000, 90_000),
        ];
        let (idle, waiting) = idle_and_waiting_fractions(&spans, 1);
        assert!((waiting - 3600.0 / 60_000.0).abs() < 1e-9, "{waiting}");
        assert!((idle - 3600.0 / 60_000.0).abs() < 1e-9, "{idle}");
        let (idle, waiting) = idle_and_waiting_fractions(&spans, 2);
        assert!((idle - 0.53).abs() < 1e-9 && (waiting - 0.03).abs() < 1e-9, "{idle} {waiting}");
        assert!(covers_window(&spans) && !covers_window(&spans[..3]) && !covers_window(&[]));
    }
}
