//! Measures slot utilisation and unit throughput.

use super::local::{Local, NODES, leader};
use super::row::Row;
use super::watch::Tail;
use super::{DEADLINE, EVERY};
use crate::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_core::ids::Moment;
use wallaby_core::record::{Commit, Record};

/// How long units are counted.
const WINDOW: Duration = Duration::from_secs(20);

/// How long utilisation is measured, in milliseconds of the leader's clock.
const SHARES_MILLIS: u64 = 60_000;

/// How long to keep reading records after the window, so that units started in it are complete.
const AFTER_MILLIS: u64 = 10_000;

/// Units per slot that must finish before the measurement starts.
const WARM_UP: u64 = 4;

/// The timeout for collecting the records of the utilisation window.
const SHARES_WAIT: Duration = Duration::from_secs(240);

/// Waits until at least `units` units of a study are committed, and returns the count.
///
/// # Errors
/// That takes more than a minute.
pub(super) async fn under_way(local: &Local, study: &str, units: u64) -> Result<u64, Error> {
    let began = Instant::now();
    loop {
        // Other nodes may learn of a new study slightly later than the one that accepted it.
        let done = match local.client().study(study).await {
            Ok(info) => info.units_done,
            Err(error) if began.elapsed() > DEADLINE => return Err(error.into()),
            Err(_) => 0,
        };
        if done >= units {
            return Ok(done);
        }
        if began.elapsed() > DEADLINE {
            let seconds = DEADLINE.as_secs();
            let why = format!("{done} units of {study} within {seconds} s, expected {units}");
            return Err(Error::TimedOut(why));
        }
        sleep(EVERY).await;
    }
}

/// Measures committed units per second.
///
/// # Errors
/// The study does not start.
pub(super) async fn rate(local: &Local, study: &str, name: &str) -> Result<Row, Error> {
    let before = under_way(local, study, 50).await?;
    let began = Instant::now();
    sleep(WINDOW).await;
    let after = local.client().study(study).await?.units_done;
    let rate = after.saturating_sub(before) as f64 / began.elapsed().as_secs_f64();
    Ok(Row::new(name, Some(rate), "1/s"))
}

/// Measures the idle and waiting fractions of slot time over one minute.
///
/// # Errors
/// The study does not start, or makes no progress.
pub(super) async fn shares(local: &Local, study: &str) -> Result<Vec<Row>, Error> {
    under_way(local, study, WARM_UP * u64::from(NODES)).await?;
    let nodes = local.client().nodes().await?;
    let mut tail = Tail::from_now(local, &leader(&nodes)?.api, study).await?;
    let began = Instant::now();
    let mut spans = Vec::new();
    let mut bytes = 0;
    while !is_enough(&spans) {
        if began.elapsed() > SHARES_WAIT {
            return Err(Error::TimedOut(format!("{study} makes no progress")));
        }
        for entry in tail.more().await.unwrap_or_default() {
            if let Record::UnitCommitted(commit) = &entry.record {
                bytes = commit.output.bytes;
                spans.push(Span::new(commit, entry.at));
            }
        }
        sleep(EVERY).await;
    }
    let (idle, waiting) = parts(&spans, NODES);
    let megabytes = bytes as f64 / 1e6;
    // The row's name gives the measured checkpoint size, not the intended one.
    let row = |what: &str, part: f64| {
        Row::new(&format!("{what}, checkpoints of {megabytes:.1} MB"), Some(100.0 * part), "%")
    };
    Ok(vec![row("idle slots", idle), row("slots waiting", waiting).with_goal(1.0)])
}

/// The time for which a unit occupied its slot, in milliseconds of the leader's clock.
#[derive(Debug, Clone, Copy)]
struct Span {
    assigned: u64,
    /// The estimated start: the time of its record minus its reported duration.
    began: u64,
    recorded: u64,
}

impl Span {
    fn new(commit: &Commit, at: Moment) -> Self {
        let assigned = commit.started.0;
        let recorded = at.0;
        let began = recorded.saturating_sub(commit.output.millis).max(assigned);
        Self { assigned, began, recorded }
    }
}

/// The measurement window, which starts at the first record.
fn window(spans: &[Span]) -> Option<(u64, u64)> {
    let first = spans.first()?.recorded;
    Some((first, first + SHARES_MILLIS))
}

fn is_enough(spans: &[Span]) -> bool {
    let end = window(spans).map(|(_, end)| end + AFTER_MILLIS);
    end.is_some_and(|end| spans.last().is_some_and(|last| last.recorded >= end))
}

/// Returns two fractions of slot time in the window: no unit was running, and a unit was assigned
/// but not yet running.
fn parts(spans: &[Span], slots: u32) -> (f64, f64) {
    let Some((start, end)) = window(spans) else { return (1.0, 0.0) };
    let within = |from: u64, to: u64| to.min(end).saturating_sub(from.max(start));
    let ran: u64 = spans.iter().map(|span| within(span.began, span.recorded)).sum();
    let waited: u64 = spans.iter().map(|span| within(span.assigned, span.began)).sum();
    let all = (u64::from(slots) * (end - start)) as f64;
    (1.0 - ran as f64 / all, waited as f64 / all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_count_as_far_as_they_lie_in_the_window_and_as_long_as_they_ran() {
        let span = |assigned, began, recorded| Span { assigned, began, recorded };
        // The window is 1,000 to 61,000.
        let spans = [
            span(0, 100, 1000),
            span(1000, 1600, 31_000),
            span(31_000, 31_000, 55_000),
            span(55_000, 58_000, 90_000),
        ];
        let (idle, waiting) = parts(&spans, 1);
        assert!((waiting - 3600.0 / 60_000.0).abs() < 1e-9, "{waiting}");
        assert!((idle - 3600.0 / 60_000.0).abs() < 1e-9, "{idle}");
        let (idle, waiting) = parts(&spans, 2);
        assert!((idle - 0.53).abs() < 1e-9 && (waiting - 0.03).abs() < 1e-9, "{idle} {waiting}");
        assert!(is_enough(&spans) && !is_enough(&spans[..3]) && !is_enough(&[]));
    }
}
