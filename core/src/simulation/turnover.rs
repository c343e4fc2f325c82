//! Faults of a fleet whose machines never come back, and whose data therefore keeps moving.

use super::Situation;
use super::faults::Fault;
use super::world::{SimulationEvent, World};
use crate::ids::Digest;

const MOVE_POLL_MILLIS: u64 = 20_000;

impl World {
    pub(super) fn schedule_turnover(&mut self) {
        let count = self.machines.len();
        if let Some(every) = self.scenario.turnover_millis {
            for turn in 1..=2 * count {
                self.schedule(
                    every * turn as u64,
                    SimulationEvent::FaultInjected(Fault::Replaced(turn % count)),
                );
            }
        }
        if self.scenario.corrupts_moves {
            for turn in 1..=10 {
                self.schedule(
                    MOVE_POLL_MILLIS * turn,
                    SimulationEvent::FaultInjected(Fault::MoveCorrupt),
                );
            }
        }
    }

    pub(super) fn replace_machine(&mut self, machine_index: usize) {
        if self.idle_since.is_none() {
            self.inject(Fault::Wiped(machine_index));
        }
        if self.machines.iter().all(|it| it.next_id.unwrap_or(it.id).0 > 1000) {
            self.note(Situation::AllMachinesReplaced);
        }
    }

    /// Silently corrupts the only placed copy of a partition that is still on its former holder.
    pub(super) fn corrupt_move(&mut self) {
        let has = |index: &usize, blob: &Digest| {
            let machine = &self.machines[*index];
            machine.is_healthy(self.now) && !machine.is_draining() && machine.disk.contains(blob)
        };
        let studies = self.catalog.studies().map(|(_, listed)| listed);
        let mut placed =
            studies.flat_map(|it| it.study.creation.manifest.partitions.iter().zip(&it.placement));
        let target = placed.find_map(|(blob, holders)| {
            let copies: Vec<usize> =
                (0..self.machines.len()).filter(|it| has(it, &blob.digest)).collect();
            let new = copies.iter().find(|index| *holders == [self.machines[**index].id])?;
            (copies.len() > 1 && !self.verified.contains(&blob.digest))
                .then_some((*new, blob.digest))
        });
        drop(placed);
        if let Some((index, blob)) = target.filter(|_| self.idle_since.is_none()) {
            self.machines[index].disk.lose(&blob);
            self.degraded.insert(blob);
            self.note(Situation::MovedCopyCorrupted);
        }
    }
}
