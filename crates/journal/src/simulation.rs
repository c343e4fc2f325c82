//! Runs real members on a paused clock and a seeded network, and checks elections under faults.
//!
//! A run has several rounds. Each injects a few faults, repairs all but at most one member, and
//! requires a commit within [`RECOVERY_MAX`]. [`Clients`] checks safety throughout. Everything runs
//! on one thread, file I/O included, and all randomness comes from the seed.

mod clients;
mod faults;

use super::test_members::{Members, Rng};
use clients::Clients;
use faults::Faults;
use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_core::ids::{NodeId, Seq};

const MEMBERS: u64 = 5;
const ROUNDS: u32 = 3;
const FAULTS_PER_ROUND: u32 = 4;

/// How long a quorum that can communicate may take to commit again.
const RECOVERY_MAX: Duration = Duration::from_secs(15);

/// The same after a slow network, whose measurements lengthen the timeouts for up to 20 s more.
const SLOW_RECOVERY_MAX: Duration = Duration::from_secs(30);

/// Several election timeouts.
const ISOLATION: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

thread_local! {
    /// The RNG of the simulation that runs on this thread.
    static RNG: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

pub(super) fn is_running() -> bool {
    RNG.with_borrow(Option::is_some)
}

fn random_below(end: u64) -> u64 {
    RNG.with_borrow_mut(|rng| rng.as_mut().expect("a simulation is running").below(end))
}

pub(super) fn random_millis(range: Range<u64>) -> Duration {
    Duration::from_millis(range.start + random_below(range.end - range.start))
}

/// Runs one seed. An error has the broken property and the faults before it.
fn simulate(seed: u64) -> Result<(), String> {
    RNG.set(Some(Rng::new(seed)));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let outcome = runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let members = Arc::new(Members::unbootstrapped(MEMBERS).await);
        members.seed_network(random_below(u32::MAX.into()));
        let clients = Clients::start(&members);
        let mut faults = Faults::new(Arc::clone(&members));
        let outcome = run(&members, &clients, &mut faults).await;
        outcome.map_err(|broken| format!("{broken}\n{}", faults.report()))
    });
    RNG.set(None);
    outcome
}

async fn run(members: &Members, clients: &Clients, faults: &mut Faults) -> Result<(), String> {
    faults.repair_all().await;
    bootstrap(members, clients, faults).await?;
    for _ in 0..ROUNDS {
        for _ in 0..FAULTS_PER_ROUND {
            faults.inject().await;
        }
        faults.repair_all_but_one().await;
        await_commit(clients, faults).await?;
    }
    faults.repair_all().await;
    await_commit(clients, faults).await?;
    check_returning_follower_deposes_no_leader(members, faults).await?;
    check_convergence(members, clients).await
}

/// Starts with one or three voters. The other members are learners.
async fn bootstrap(members: &Members, clients: &Clients, faults: &Faults) -> Result<(), String> {
    let (voters, learners) = members.nodes.split_at(if random_below(4) == 0 { 1 } else { 3 });
    members.journal(voters[0]).bootstrap(voters).await.unwrap();
    await_commit(clients, faults).await?;
    let leader = await_settled_leader(members).await?;
    for learner in learners {
        members.journal(leader).add_learner(*learner).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

async fn await_commit(clients: &Clients, faults: &Faults) -> Result<(), String> {
    let since = Instant::now();
    let limit = if faults.was_slow_recently() { SLOW_RECOVERY_MAX } else { RECOVERY_MAX };
    let has_committed = || clients.has_committed_since(since).then_some(());
    eventually(limit, "no append is acknowledged", has_committed).await?;
    clients.check_one_leader_per_term()
}

/// Waits for a leader that all voters follow, and whose configuration is not joint.
async fn await_settled_leader(members: &Members) -> Result<NodeId, String> {
    let is_settled = |node: &NodeId| {
        let journal = members.journal(*node);
        let view = journal.leadership().borrow().clone();
        let follows = |voter: &NodeId| {
            let theirs = members.journal(*voter).leadership().borrow().clone();
            (theirs.leader, theirs.term) == (Some(*node), view.term)
        };
        journal.is_settled() && view.voters.iter().all(follows)
    };
    eventually(RECOVERY_MAX, "the voters do not settle", || {
        members.nodes.iter().copied().find(is_settled)
    })
    .await
}

/// Pre-Vote: a follower that was cut off does not start a term when it is back.
async fn check_returning_follower_deposes_no_leader(
    members: &Members,
    faults: &mut Faults,
) -> Result<(), String> {
    // Elections that started before the repair may still end a term.
    sleep(ISOLATION).await;
    let leader = members.journal(await_settled_leader(members).await?);
    let before = leader.leadership().borrow().clone();
    let followers: Vec<_> = before.voters.iter().filter(|node| **node != leader.node()).collect();
    let [follower, _, ..] = followers[..] else { return Ok(()) };
    faults.isolate(*follower);
    sleep(ISOLATION).await;
    faults.repair_all().await;
    let after = members.journal(await_settled_leader(members).await?).term();
    if after != before.term {
        return Err(format!("the return of {follower} ended {}", before.term));
    }
    Ok(())
}

/// All members end with the same records, among them every acknowledged one.
async fn check_convergence(members: &Members, clients: &Clients) -> Result<(), String> {
    clients.stop();
    let applied = |node: &NodeId| *members.journal(*node).applied().borrow();
    let acknowledged = clients.acknowledged_length();
    eventually(RECOVERY_MAX, "a member does not catch up", || {
        let lengths: Vec<u64> = members.nodes.iter().map(applied).collect();
        lengths.iter().all(|length| *length == lengths[0] && *length >= acknowledged).then_some(())
    })
    .await?;
    let first = members.journal(members.nodes[0]).read(Seq(0)).await.unwrap();
    for node in &members.nodes {
        let records = members.journal(*node).read(Seq(0)).await.unwrap();
        if !records.starts_with(&first) && !first.starts_with(&records) {
            return Err(format!("{node} has other records than {}", members.nodes[0]));
        }
        clients.check_records(&records)?;
    }
    clients.check_one_leader_per_term()
}

async fn eventually<T>(
    limit: Duration,
    failure: &str,
    mut poll: impl FnMut() -> Option<T>,
) -> Result<T, String> {
    let deadline = Instant::now() + limit;
    while Instant::now() < deadline {
        if let Some(value) = poll() {
            return Ok(value);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(format!("{failure} within {limit:?}"))
}

/// The seeds to run: the range in `WALLABY_TEST_ELECTIONS`, such as `7..9`, or the first few.
fn seeds() -> Range<u64> {
    let Ok(chosen) = std::env::var("WALLABY_TEST_ELECTIONS") else { return 0..24 };
    let (first, end) = chosen.split_once("..").expect("two numbers with .. between them");
    first.parse().unwrap()..end.parse().unwrap()
}

#[test]
fn elections_are_safe_and_live_under_seeded_faults() {
    for seed in seeds() {
        if let Err(failure) = simulate(seed) {
            panic!("seed {seed}: {failure}\nreplay: WALLABY_TEST_ELECTIONS={seed}..{}", seed + 1);
        }
    }
}
