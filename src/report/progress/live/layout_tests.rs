//! The rendered view at ordinary and small terminal sizes.

use super::*;
use crate::report::progress::RunningUnit;
use crate::report::progress::estimate::ProgressEstimate;
use crate::report::progress::live::view_state::LastUnit;
use wallaby_core::ids::{Digest, Epoch, NodeId, PartitionId, SlotId, TrialId};
use wallaby_core::trial::Best;
use wallaby_core::unit::{Unit, UnitStep};

const NOW: Timestamp = Timestamp(10_000_000);

fn running(slot: u32, trial: u32, step: UnitStep, seconds: u64) -> RunningUnit {
    let unit = Unit { trial: TrialId(trial), epoch: Epoch(3), step };
    let slot = SlotId { node: NodeId(1), index: slot };
    RunningUnit { slot, unit, since: Timestamp(NOW.0 - 1000 * seconds) }
}

/// A study in progress: trial 7 is in its first unit, and slot 2 is idle.
fn view_state(slots: u32) -> ViewState {
    let best = Best {
        epoch: Epoch(2),
        value: 0.98612,
        loss: 0.1,
        state: Digest([0; 32]),
        is_provisional: false,
    };
    let last = |loss, rows_per_second| LastUnit { loss, rows_per_second };
    ViewState {
        metric: "accuracy".to_owned(),
        epochs: 5,
        partitions: 8,
        slots,
        counts: TrialCounts {
            expected: 16,
            is_estimate: false,
            ended: 5,
            stopped: 2,
            failed: 1,
            paused: 4,
            ready: 4,
        },
        stopped_name: "pruned",
        estimate: ProgressEstimate { done: 0.374, seconds_left: Some(20.0), range: None },
        estimated_at: Timestamp(NOW.0 - 8000),
        best: Some((TrialId(3), best)),
        last_units: [(TrialId(12), last(0.28484, 12_345.6)), (TrialId(1), last(3e-7, 87.2))].into(),
        running: vec![
            running(0, 12, UnitStep::Train(PartitionId(4)), 1),
            running(1, 1, UnitStep::Validate, 200),
            running(3, 7, UnitStep::Train(PartitionId(0)), 0),
        ],
        ..ViewState::default()
    }
}

fn render(state: &ViewState, columns: usize, rows: usize) -> String {
    let lines = lines(state, NOW, TerminalSize { columns, rows });
    assert!(lines.iter().all(|line| line.width() < columns), "{lines:?}");
    assert!(lines.len() < rows.max(2), "{lines:?}");
    "\n".to_owned() + &lines.into_iter().map(|line| line.text + "\n").collect::<String>()
}

#[test]
fn on_120_columns_values_have_labels() {
    let expected = "
 37%  ██████████████░░░░░░░░░░░░░░░░░░░░░░░░░░  left 12s
best  accuracy 0.9861 (trial 3, epoch 2)
5 of 16 trials ended (1 failed, 2 pruned), 3 running, 4 paused, 1 waiting
slot 0  trial 12  epoch 3/5  partition 4  loss 0.2848     12.3k rows/s   1s
slot 1  trial 1   epoch 3/5  validation   loss 3.000e-7   87 rows/s      3m20s
slot 2  idle
slot 3  trial 7   epoch 3/5  partition 0  loss -          - rows/s       0s
";
    assert_eq!(render(&view_state(4), 120, 30), expected);
}

#[test]
fn on_80_columns_it_looks_the_same() {
    assert_eq!(render(&view_state(4), 80, 24), render(&view_state(4), 120, 30));
}

#[test]
fn on_40_columns_labels_are_abbreviated() {
    let expected = "
 37%  ████████░░░░░░░░░░░░░░░  left 12s
best  accuracy 0.9861 (trial 3, epoch …
5 of 16 trials ended (1 failed, 2 prun…
s0  t12  e3/5  p4   0.2848     12.3k/s
s1  t1   e3/5  val  3.000e-7   87/s
s2  idle
s3  t7   e3/5  p0   -          -/s
";
    assert_eq!(render(&view_state(4), 40, 24), expected);
}

#[test]
fn on_60_columns_short_names_leave_room_for_the_time() {
    let text = render(&view_state(4), 60, 24);
    assert!(text.contains("\ns1  t1   e3/5  val  3.000e-7   87/s      3m20s\n"), "{text}");
}

#[test]
fn on_ten_rows_the_slots_that_do_not_fit_are_counted() {
    let text = render(&view_state(64), 80, 10);
    assert_eq!(text.lines().count() - 1, 8, "{text}");
    assert!(text.ends_with("\n… and 60 more slots\n"), "{text}");
    assert!(text.contains("\nslot 3 "), "{text}");
}

#[test]
fn any_terminal_gets_at_least_the_bar_and_never_more_than_fits() {
    for columns in 1..130 {
        for rows in 1..40 {
            assert!(render(&view_state(16), columns, rows).lines().count() >= 2);
        }
    }
    assert_eq!(render(&view_state(4), 80, 2).trim_start().split("  ").next(), Some("37%"));
    assert!(render(&view_state(9), 80, 3).contains("and 9 more slots"));
}

#[test]
fn column_positions_do_not_depend_on_values() {
    let start = |text: &str| {
        let line = text.lines().find(|line| line.starts_with("slot 0")).unwrap();
        ["loss", "rows/s"].map(|word| line.find(word))
    };
    let mut state = view_state(4);
    state.last_units.insert(TrialId(12), LastUnit { loss: -1.5e-9, rows_per_second: 87e3 });
    let before = start(&render(&state, 80, 24));
    state.running[0] = running(0, 7, UnitStep::Validate, 3000);
    let after = start(&render(&state, 80, 24));
    assert_eq!(before[0], after[0]);
}

#[test]
fn the_time_left_runs_down_between_records_and_never_below_zero() {
    let mut state = view_state(4);
    state.estimated_at = Timestamp(0);
    assert!(render(&state, 80, 24).contains("  left 0s\n"));
    state.estimate.seconds_left = None;
    assert!(!render(&state, 80, 24).contains("left"));
}

#[test]
fn pausing_replaces_the_time_left() {
    let state = ViewState { pausing: true, best: None, ..view_state(4) };
    let text = render(&state, 80, 24);
    assert!(text.contains("░  pausing\nbest  none yet\n"), "{text}");
}
