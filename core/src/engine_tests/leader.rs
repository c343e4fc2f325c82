//! A test harness: an engine with its journal and clock.

use super::*;

/// An engine and the records that it has written.
pub(super) struct Leader {
    pub(super) engine: Engine,
    /// All records, durable or not.
    pub(super) journal: Vec<JournalEntry>,
    now: u64,
}

impl Leader {
    /// The first leader of a study, and its first commands.
    pub(super) fn start(creation: Creation) -> (Self, Vec<Command>) {
        let created = Record::StudyCreated(Box::new(creation));
        Self::take_over(vec![JournalEntry { at: Timestamp(0), record: created }], 1, 0)
    }

    /// The first leader of a study after one node for each offer has joined, numbered from 1, and
    /// all records are durable. Also returns the attempts that it has started.
    pub(super) fn with_nodes(
        creation: Creation,
        offers: impl IntoIterator<Item = Offer>,
    ) -> (Self, Vec<UnitAttempt>) {
        let (mut leader, _) = Self::start(creation);
        let mut attempts = Vec::new();
        for (node, offer) in (1..).zip(offers) {
            attempts.extend(started(&leader.send(joined(node, 1, offer))));
        }
        attempts.extend(started(&leader.persist()));
        (leader, attempts)
    }

    /// A leader that starts from this journal.
    pub(super) fn take_over(
        journal: Vec<JournalEntry>,
        term: u64,
        now: u64,
    ) -> (Self, Vec<Command>) {
        let study = Study::replay(&journal).expect("what was decided can be replayed");
        let recorded = Seq(journal.len() as u64);
        let numerics = Digest::of(b"numerics");
        let engine = Engine::new(study, recorded, Term(term), numerics, Timestamp(now));
        let mut leader = Self { engine, journal, now };
        let commands = leader.drain();
        (leader, commands)
    }

    /// The leader of the next term, from the whole journal.
    pub(super) fn successor(&self) -> (Self, Vec<Command>) {
        Self::take_over(self.journal.clone(), self.engine.study.term.0 + 1, self.now)
    }

    /// Advances the clock without delivering a tick.
    pub(super) fn wait(&mut self, millis: u64) -> &mut Self {
        self.now += millis;
        self
    }

    /// Delivers one event and returns the resulting commands.
    pub(super) fn send(&mut self, event: Event) -> Vec<Command> {
        self.engine.handle(Timestamp(self.now), event);
        self.drain()
    }

    /// Everything decided so far becomes durable.
    pub(super) fn persist(&mut self) -> Vec<Command> {
        self.send(Event::Appended(Seq(self.journal.len() as u64 - 1)))
    }

    /// Delivers an event and makes its records durable. Returns the attempts that this starts.
    pub(super) fn settle(&mut self, event: Event) -> Vec<UnitAttempt> {
        let mut commands = self.send(event);
        commands.extend(self.persist());
        started(&commands)
    }

    /// An attempt's result. Its checkpoint is derived from the trial's progress, or is the input of
    /// a validation.
    pub(super) fn output_of(&self, attempt: UnitAttempt, loss: f64) -> UnitOutput {
        let trial = self.engine.study().trial(attempt.unit.trial).expect("a known trial");
        let visited = trial.visited.len() as u32;
        let state = match attempt.unit.step {
            UnitStep::Train(_) => state(trial.id.0, trial.epoch.0, visited + 1),
            UnitStep::Validate => attempt.input.expect("what is validated was trained"),
        };
        output(state, loss)
    }

    /// Finishes an attempt.
    pub(super) fn finish(&mut self, attempt: UnitAttempt, loss: f64) -> Vec<Command> {
        let output = self.output_of(attempt, loss);
        self.send(Event::UnitFinished(attempt, output))
    }

    /// Finishes an attempt and makes that durable. Returns the attempts that this starts.
    pub(super) fn complete(&mut self, attempt: UnitAttempt, loss: f64) -> Vec<UnitAttempt> {
        let output = self.output_of(attempt, loss);
        self.settle(Event::UnitFinished(attempt, output))
    }

    /// Completes `units` consecutive units of the only running trial, and returns its next attempt.
    pub(super) fn advance(
        &mut self,
        mut attempt: UnitAttempt,
        units: usize,
        loss: f64,
    ) -> UnitAttempt {
        for _ in 0..units {
            attempt = match self.complete(attempt, loss)[..] {
                [next] => next,
                ref attempts => panic!("expected one start, got {attempts:?}"),
            };
        }
        attempt
    }

    fn drain(&mut self) -> Vec<Command> {
        let mut commands: Vec<Command> = std::iter::from_fn(|| self.engine.poll()).collect();
        for command in &mut commands {
            // Checked here, so that the scripts need not repeat it.
            if let Command::StartUnit(start) = command {
                let study = self.engine.study();
                let own = study.trials[start.attempt.unit.trial.0 as usize].own_epochs;
                assert_eq!(start.epochs.take(), own.or(Some(study.creation.spec.budget.epochs)));
            }
            if let Command::Append { first, entries } = command {
                assert_eq!(first.0, self.journal.len() as u64, "records follow each other");
                self.journal.extend(entries.iter().cloned());
            }
        }
        assert_eq!(self.engine.violation(), None);
        assert_eq!(Study::replay(&self.journal).as_ref(), Ok(self.engine.study()));
        commands
    }
}
