//! A node and a scheduler in virtual time. They only observe and act; each decision is the product's.

use super::program::{Program, Script, Step, newest_save};
use crate::folder::{Attribution, Leftover, Listing, Notes, PrintHistory, SaveDetector};
use crate::{Action, Contract, Ending, Event, Fault, Files, Header, Occasion, Readings, Report};
use crate::{Source, Start, StartFolder, Terms, Torn, Unit};
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant, UNIX_EPOCH};
use wallaby_core::ids::Digest;
use wallaby_core::program::ProgramOutput;
use wallaby_core::unit::Discard;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Accident {
    /// Wallaby is killed, and its watchdog kills the program. A result that was just stored may not
    /// have reached the journal.
    Crash {
        loses_result: bool,
    },
    /// Only the program is killed.
    Kill,
    Sigterm,
    /// The program raises an error, and the user retries the trial.
    Error,
}

/// A checkpoint in the journal.
#[derive(Debug, Clone)]
pub(super) struct Committed {
    state: Digest,
    pub(super) header: Header,
    pub(super) files: Listing,
    pub(super) output: ProgramOutput,
}

/// How a process has ended.
enum End {
    Completed,
    Accident(Accident),
    Fault(Fault),
}

pub(super) struct World {
    script: Script,
    terms: Terms,
    epochs: u32,
    /// Each with the number of steps before it.
    accidents: VecDeque<(u32, Accident)>,
    clock: (Instant, Duration),
    pub(super) folder: Listing,
    notes: Notes,
    open_at_kill: Option<BTreeSet<String>>,
    pub(super) journal: Vec<Committed>,
    /// The last discarded save, if no checkpoint has followed, and the last epoch that was started over.
    has_fallen_back: bool,
    redone: Option<u32>,
    is_just_stored: bool,
    /// All reports, as the program's own log has them.
    pub(super) log: Vec<Report>,
    /// For each interruption: the save that a plain run would load, unless that is torn, and the one from
    /// which the trial next trained.
    pub(super) restarts: Vec<(Option<u32>, Option<u32>)>,
    /// Files that have left the folder without being stored or set aside.
    pub(super) deleted: Vec<Listing>,
    pub(super) warnings: BTreeSet<String>,
    processes: usize,
}

/// What the node holds for one process.
struct Process {
    program: Program,
    contract: Contract,
    detector: SaveDetector,
    prints: PrintHistory,
    queue: VecDeque<Report>,
    captured: Option<Listing>,
}

impl World {
    pub(super) fn new(
        script: Script,
        terms: Terms,
        epochs: u32,
        accidents: Vec<(u32, Accident)>,
    ) -> Self {
        Self {
            script,
            terms,
            epochs,
            accidents: accidents.into(),
            clock: (Instant::now(), Duration::ZERO),
            folder: Listing::default(),
            notes: Self::new_notes(),
            open_at_kill: None,
            journal: Vec::new(),
            has_fallen_back: false,
            redone: None,
            is_just_stored: false,
            log: Vec::new(),
            restarts: Vec::new(),
            deleted: Vec::new(),
            warnings: BTreeSet::new(),
            processes: 0,
        }
    }

    fn new_notes() -> Notes {
        Notes::new(String::new(), Some("boot".to_owned()))
    }

    fn now(&self) -> Instant {
        self.clock.0 + self.clock.1
    }

    fn input(&self) -> Option<Digest> {
        self.journal.last().map(|it| it.state)
    }

    fn unit(&self) -> Unit {
        let before = self.journal.last().map(|it| it.header.clone()).unwrap_or_default();
        let is_redone = self.redone == Some(before.reports);
        Unit {
            before,
            epochs: self.epochs,
            is_fallback: self.has_fallen_back,
            is_redone,
            ..Unit::default()
        }
    }

    /// Runs the trial to its end. The error is a failure that no accident has caused.
    pub(super) fn run(&mut self) -> Result<(), Fault> {
        for _ in 0..60 {
            match self.run_process() {
                End::Completed => return Ok(()),
                End::Accident(_) | End::Fault(Fault::Stopped | Fault::Interrupted(_)) => {}
                End::Fault(Fault::Discarded(discard, _)) => self.discard(discard),
                End::Fault(Fault::Failed(reason)) if reason == "accident" => {}
                End::Fault(fault) => return Err(fault),
            }
        }
        Err(Fault::Failed("the trial restarts forever".to_owned()))
    }

    fn discard(&mut self, discard: Discard) {
        // The folder is set aside.
        (self.folder, self.notes) = (Listing::default(), Self::new_notes());
        self.has_fallen_back |= discard != Discard::Unstored;
        match discard {
            Discard::Unstored => {}
            Discard::All => self.journal.clear(),
            Discard::Newest => drop(self.journal.pop()),
            Discard::Epoch => {
                self.redone = Some(self.unit().before.reports);
                while self.journal.pop_if(|it| it.header.occasion.is_some()).is_some() {}
            }
        }
    }

    fn leftover(&mut self) -> Leftover {
        let old = std::mem::replace(&mut self.notes, Self::new_notes());
        let mut open = self.open_at_kill.take();
        let is_torn = open.as_ref().is_some_and(|open| old.unfinished.is_torn(&self.folder, open));
        if let Some(added) = old.unfinished.added(&self.folder).filter(|_| is_torn) {
            self.folder.0.retain(|path, _| !added.contains(path));
            open = Some(BTreeSet::new());
        }
        let may_skip_epoch = self.terms.may_run_ahead(self.epochs);
        self.notes.take_over(old, self.input(), (&self.folder, open.as_ref()), may_skip_epoch)
    }

    fn run_process(&mut self) -> End {
        let (unit, leftover) = (self.unit(), self.leftover());
        let start = Start::plan(&self.terms, &unit, &leftover);
        let stored = self.journal.last().map(|it| it.files.clone()).unwrap_or_default();
        if start.folder != StartFolder::AsLeft {
            let left = std::mem::take(&mut self.folder);
            self.deleted.extend(
                (!start.sets_aside && left.since(&stored).next().is_some()).then_some(left),
            );
            self.notes.forget_files();
        }
        if start.folder == StartFolder::Restored {
            self.folder = stored;
        }
        let recovers = self.terms.may_run_ahead(self.epochs);
        let queue = self.notes.unrecorded(self.input()).into_iter().filter(|_| recovers).collect();
        let listing = (!start.has_unstored_save).then_some(&self.folder);
        self.notes.note_stored(self.input(), listing, usize::MAX);
        let done = if self.script.loads { newest_save(&self.folder) } else { Some(0) };
        (self.processes, self.is_just_stored) = (self.processes + 1, false);
        let mut process = Process {
            program: Program::new(&self.script, self.processes, done.unwrap_or(0)),
            contract: Contract::new(self.terms.clone(), unit, &start, self.folder.clone()),
            detector: SaveDetector::new(self.now(), &self.folder),
            prints: PrintHistory::new(self.folder.clone()),
            queue,
            captured: None,
        };
        let end = self.follow(&mut process, done);
        let End::Accident(accident) = end else { return end };
        self.restarts.push((newest_save(&self.folder), None));
        self.suffer(&mut process, accident)
    }

    /// Runs one step of the program. `Ok(false)` if it has exited.
    fn step(&mut self, process: &mut Process) -> Result<bool, End> {
        if let Some((steps, accident)) = self.accidents.front_mut() {
            if *steps == 0 {
                let accident = *accident;
                self.accidents.pop_front();
                return Err(End::Accident(accident));
            }
            *steps -= 1;
        }
        let Some(step) = process.program.steps.pop_front() else { return Ok(false) };
        self.take(process, step);
        Ok(true)
    }

    fn take(&mut self, process: &mut Process, step: Step) {
        self.clock.1 += Program::duration(step);
        process.prints.running += Program::duration(step);
        self.is_just_stored = false;
        if let Some(report) =
            process.program.take(step, &mut self.folder, UNIX_EPOCH + self.clock.1)
        {
            self.notes.note_reports(&self.terms, vec![report.clone()], process.queue.len() + 1);
            self.log.push(report.clone());
            process.queue.push_back(report);
        }
        if let Some(saves) = process.detector.changed(self.folder.clone()) {
            process.detector.observe(self.now(), saves, process.program.open.clone());
            self.notes.unfinished = process.detector.unfinished.clone();
        }
    }

    /// `done` is the epoch that the program has loaded; `None` if it fails on a torn save.
    fn follow(&mut self, process: &mut Process, done: Option<u32>) -> End {
        loop {
            let event = if let Some(report) = process.queue.pop_front() {
                Event::Reported(report)
            } else if done.is_none() {
                Event::Exited(
                    Ending::Fault(Fault::Failed("torn".to_owned()), self.folder.clone()),
                    Readings::default(),
                )
            } else if self.terms.resumes_latest() && process.detector.take_due(self.now()) {
                Event::Saved(Occasion::Change, Readings::default())
            } else {
                for (_, start) in &mut self.restarts {
                    *start = start.or(done);
                }
                match self.step(process) {
                    Ok(true) => continue,
                    Ok(false) => Event::Exited(Ending::Success, Readings::default()),
                    Err(end) => return end,
                }
            };
            if let Err(end) = self.handle(process, event) {
                return end;
            }
        }
    }

    fn handle(&mut self, process: &mut Process, event: Event) -> Result<(), End> {
        let is_printed =
            matches!(&event, Event::Reported(it) if it.source == Source::Print && !it.is_recovered);
        let mut action = process.contract.handle(event);
        if action == Action::Capture {
            process.captured = Some(self.folder.clone());
            if is_printed {
                self.await_save(process)?;
            }
            action = process.contract.handle(Event::Captured { is_exact: true });
        }
        let (header, files, output) = match action {
            Action::Continue | Action::Capture | Action::Hold => return Ok(()),
            Action::Fail(fault) => return Err(End::Fault(fault)),
            Action::Snapshot(header) => {
                (*header, self.folder.clone(), process.contract.take_output())
            }
            Action::Store(outcome) => {
                let captured = process.captured.take_if(|_| outcome.files == Files::Captured);
                let files = captured.unwrap_or(self.folder.clone());
                if let Some(fault) = outcome.fault {
                    // A retry continues from these files.
                    if self.terms.resumes_latest() {
                        self.commit(process, outcome.header, files, outcome.output);
                    }
                    (self.folder, self.notes) = (Listing::default(), Self::new_notes());
                    return Err(End::Fault(fault));
                }
                (outcome.header, files, outcome.output)
            }
        };
        let has_ended = header.has_ended || header.reports >= self.epochs && !header.awaits_exit;
        self.commit(process, header, files, output);
        if has_ended { Err(End::Completed) } else { Ok(()) }
    }

    fn await_save(&mut self, process: &mut Process) -> Result<(), End> {
        process.prints.note_open(&process.program.open);
        let mut wait = process.prints.wait_after(self.now(), &self.terms, self.folder.clone());
        while process.queue.is_empty()
            && (wait.quiet(self.now()) < wait.delay || !process.program.open.is_empty())
        {
            // A program's own error, and SIGTERM, end the wait like its exit.
            let is_ending =
                |it: &(u32, Accident)| matches!(it, (0, Accident::Error | Accident::Sigterm));
            if self.accidents.front().is_some_and(is_ending) || !self.step(process)? {
                break;
            }
            wait.observe(self.now(), self.folder.clone());
        }
        let is_at_rest = process.queue.is_empty() && process.program.open.is_empty();
        if process.prints.attribute(&wait, self.folder.clone(), is_at_rest)
            == (Attribution::Later { is_exact: true })
        {
            process.captured = Some(self.folder.clone());
        }
        Ok(())
    }

    fn commit(
        &mut self,
        process: &mut Process,
        header: Header,
        files: Listing,
        output: ProgramOutput,
    ) {
        self.warnings.extend(process.contract.take_warnings());
        let state = Digest::of(format!("{header:?}{files:?}").as_bytes());
        process.detector.note_captured(self.now(), &files, false, &BTreeSet::new());
        process.contract.note_stored(&header, &files, true);
        let queued = process.queue.len() + usize::from(process.captured.is_some());
        self.notes.note_stored(Some(state), Some(&files), queued);
        self.journal.push(Committed { state, header, files, output });
        (self.is_just_stored, self.has_fallen_back) = (true, false);
        process.contract.continue_with(self.unit(), Duration::ZERO, false, false);
    }

    fn suffer(&mut self, process: &mut Process, accident: Accident) -> End {
        let ending = match accident {
            Accident::Crash { loses_result } => {
                self.journal.pop_if(|_| loses_result && std::mem::take(&mut self.is_just_stored));
                self.open_at_kill = Some(process.program.open.clone());
                return End::Accident(accident);
            }
            Accident::Kill => {
                Ending::Fault(Fault::Interrupted("killed".to_owned()), self.folder.clone())
            }
            Accident::Error => {
                Ending::Fault(Fault::Failed("accident".to_owned()), self.folder.clone())
            }
            Accident::Sigterm => {
                // The signal is passed on once the save has ended.
                if let Some(step) =
                    process.program.steps.pop_front_if(|it| matches!(it, Step::Close(_)))
                {
                    self.take(process, step);
                }
                Ending::Stopped(Torn::No, self.folder.clone())
            }
        };
        // Reports that came before an error or a signal are still read.
        while let Some(report) = process.queue.pop_front().filter(|_| accident != Accident::Kill) {
            if let Err(end) = self.handle(process, Event::Reported(report)) {
                return end;
            }
        }
        let mut handled = self.handle(process, Event::Exited(ending.clone(), Readings::default()));
        if handled.is_ok() && process.contract.pending_fault().is_some() {
            handled = self.handle(process, Event::Exited(ending, Readings::default()));
        }
        // An error before a process has reported or saved cannot be told from one on a torn save.
        if accident == Accident::Error && matches!(handled, Err(End::Fault(Fault::Discarded(..)))) {
            self.restarts.push((None, None));
        }
        handled.err().unwrap_or(End::Accident(accident))
    }
}
