//! Fair sharing of slots between two studies.

use super::evidence::Tolerances;
use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};

#[test]
fn two_studies_share_the_slots_by_their_priorities() {
    let cluster = ClusterLayout { slots: 2, ..ClusterLayout::voters(3, "delay:500") }.start();
    // Neither ends, so the shares last however slow the machine is.
    let background = TestStudy { name: "humble", epochs: 10_000, ..TestStudy::default() };
    let urgent = TestStudy { name: "urgent", ..background.clone() };
    cluster.submit(&background, &["--priority", "10"]);
    cluster.await_units(background.name, 5);
    cluster.submit(&urgent, &["--priority", "20"]);
    let slots = cluster.nodes().len() as u32 * 2;
    poll_until(
        "the urgent one has two thirds of the slots, the humble one the rest",
        DEADLINE,
        || {
            let studies = cluster.studies()?;
            let in_use = |test_study: &TestStudy| {
                let found = studies.iter().find(|study| study.name == test_study.name);
                found.map_or(0, |study| study.slots_in_use)
            };
            let in_use = (in_use(&background), in_use(&urgent));
            assert!(
                in_use.0 + in_use.1 <= slots,
                "more slots are in use than there are: {in_use:?}"
            );
            ensure(in_use == (slots / 3, slots * 2 / 3), || format!("slots in use: {in_use:?}"))
        },
    );
}

#[test]
fn concurrent_studies_give_the_results_that_they_give_alone() {
    let mut cluster = ClusterLayout { slots: 2, ..ClusterLayout::voters(3, "delay:120") }.start();
    let background = TestStudy { name: "humble", epochs: 3, ..TestStudy::default() };
    let urgent = TestStudy { name: "urgent", ..TestStudy::default() };
    cluster.submit(&background, &["--priority", "10"]);
    cluster.submit(&urgent, &["--priority", "20"]);
    cluster.finish_and_check_with(&[&background, &urgent], &Tolerances::default());
}
