//! The live terminal view of a run: a progress bar, the best trial and a line per slot, redrawn in
//! place. Notices of unusual events scroll above it.
//!
//! A separate thread draws a few times per second, and only after a change, so that a slow or
//! stopped terminal never delays the study.

mod layout;
mod line;
mod resizing;
mod screen;
mod slot_table;
mod view_state;

use super::{ProgressReporter, RunningUnit};
use console::Term;
use layout::TerminalSize;
use resizing::ResizeDebouncer;
use screen::Screen;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use view_state::ViewState;
use wallaby_actors::clock::Clock;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;

/// The minimum time between frames.
const FRAME_INTERVAL: Duration = Duration::from_millis(100);

/// How long SIGCONT may take to be delivered after the process resumes.
const SIGCONT_DELAY: Duration = Duration::from_millis(10);

/// The terminal, shared between the live view and other code that prints.
#[derive(Clone)]
pub(crate) struct SharedTerminal(Arc<Mutex<Screen>>);

impl SharedTerminal {
    /// The terminal on standard output. `None` if stdout is not a terminal, or is a dumb one.
    pub(crate) fn from_stdout() -> Option<Self> {
        let term = Term::buffered_stdout();
        let is_capable = term.is_term() && !console::is_dumb();
        let screen = Screen::new(term, console::colors_enabled());
        is_capable.then(|| Self(Arc::new(Mutex::new(screen))))
    }

    /// Erases the view while `print` prints. The next frame redraws it.
    pub(crate) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        let mut screen = self.lock();
        let size = screen.size();
        screen.erase(size);
        print()
    }

    /// Installs a panic hook that erases the view first, so that the message is not overdrawn.
    pub(crate) fn install_panic_hook(&self) {
        let terminal = self.clone();
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            // A thread that panics while drawing already holds the lock.
            let screen = terminal.0.try_lock().map(|mut screen| {
                let size = screen.size();
                screen.erase(size);
                screen
            });
            previous_hook(panic);
            drop(screen);
        }));
    }

    fn lock(&self) -> MutexGuard<'_, Screen> {
        // The screen remains usable after a panic in a frame.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The live state of a running study that is not in the journal.
#[derive(Clone)]
pub(crate) struct SlotActivity {
    /// The units in flight, identified by slot index.
    pub(crate) running: watch::Receiver<Vec<RunningUnit>>,
    /// Whether a pause has been requested.
    pub(crate) pausing: watch::Receiver<bool>,
    /// Slot names by index. Empty if the index suffices.
    pub(crate) slot_names: watch::Receiver<Vec<String>>,
}

impl SlotActivity {
    /// For a study on a single node.
    pub(crate) fn single_node(
        running: watch::Receiver<Vec<RunningUnit>>,
        pausing: watch::Receiver<bool>,
    ) -> Self {
        Self { running, pausing, slot_names: watch::channel(Vec::new()).1 }
    }
}

/// The live view of a running study. Dropping it erases the view.
pub(crate) struct LiveReporter {
    board: Arc<Mutex<ViewState>>,
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl LiveReporter {
    /// Starts the render thread for `study`, which runs on `slots` slots.
    pub(crate) fn start(
        terminal: SharedTerminal,
        study: &Study,
        slots: u32,
        activity: SlotActivity,
    ) -> Self {
        let state = Arc::new(Mutex::new(ViewState::new(study, slots)));
        let (stop, stopped) = channel();
        let renderer = Renderer {
            stage: terminal,
            board: Arc::clone(&state),
            surroundings: activity,
            continued: sigcont_flag(),
            resizing: ResizeDebouncer::default(),
            last_frame: None,
        };
        let thread = std::thread::Builder::new().name("wallaby-view".to_owned());
        // If the thread cannot start, the study runs without a view.
        let thread = thread.spawn(move || renderer.run(&stopped)).ok();
        Self { board: state, stop: Some(stop), thread }
    }
}

impl ProgressReporter for LiveReporter {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        self.board.lock().unwrap_or_else(PoisonError::into_inner).on_entry(study, entry);
    }
}

impl Drop for LiveReporter {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic of that thread.
            let _ = thread.join();
        }
    }
}

/// A flag that is set whenever the process receives SIGCONT.
fn sigcont_flag() -> Arc<AtomicBool> {
    let continued = Arc::new(AtomicBool::new(false));
    #[cfg(unix)]
    // On failure the view may overdraw the shell's output, which must not stop the study.
    let _ = signal_hook::flag::register(signal_hook::consts::SIGCONT, Arc::clone(&continued));
    continued
}

/// The state of the render thread.
struct Renderer {
    stage: SharedTerminal,
    board: Arc<Mutex<ViewState>>,
    surroundings: SlotActivity,
    continued: Arc<AtomicBool>,
    resizing: ResizeDebouncer,
    last_frame: Option<(Vec<line::StyledLine>, TerminalSize)>,
}

impl Renderer {
    fn run(mut self, stopped: &Receiver<()>) {
        let mut clock = Clock::start();
        loop {
            let waited = Instant::now();
            let is_last = stopped.recv_timeout(FRAME_INTERVAL) != Err(RecvTimeoutError::Timeout);
            if waited.elapsed() > FRAME_INTERVAL * 2 {
                std::thread::sleep(SIGCONT_DELAY);
            }
            if self.continued.swap(false, Ordering::Relaxed) {
                // The shell has written below the view.
                self.stage.lock().abandon();
            }
            self.draw_frame(&mut clock, is_last);
            if is_last {
                return;
            }
        }
    }

    /// Redraws if anything changed. The last frame erases the view and leaves only the notices.
    fn draw_frame(&mut self, clock: &mut Clock, is_last: bool) {
        let mut screen = self.stage.lock();
        let size = screen.size();
        if self.resizing.is_resizing(size, Instant::now()) && !is_last {
            return;
        }
        let (notices, lines) = {
            let mut state = self.board.lock().unwrap_or_else(PoisonError::into_inner);
            let SlotActivity { running, pausing, slot_names: places } = &self.surroundings;
            state.running.clone_from(&running.borrow());
            state.pausing = *pausing.borrow();
            state.slot_names.clone_from(&places.borrow());
            if !state.slot_names.is_empty() {
                state.slots = u32::try_from(state.slot_names.len()).unwrap_or(u32::MAX);
            }
            let lines = layout::lines(&state, clock.now(), size);
            (state.take_notices(), if is_last { Vec::new() } else { lines })
        };
        let next = Some((lines, size));
        if notices.is_empty() && !screen.is_blank() && next == self.last_frame {
            return;
        }
        if let Some((lines, size)) = &next {
            screen.draw(&notices, lines, *size);
        }
        self.last_frame = next;
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use line::{LineStyle, StyledLine};
    use std::fs::File;
    use std::io::Write;
    use std::num::NonZero;

    #[test]
    fn panic_in_any_thread_erases_the_view_before_its_message() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let term = Term::read_write_pair(File::open(file.path()).unwrap(), file.reopen().unwrap());
        let terminal = SharedTerminal(Arc::new(Mutex::new(Screen::new(term, false))));
        let size = TerminalSize { columns: 20, rows: 6 };
        let lines = ["one", "two"].map(|text| StyledLine::new(text, LineStyle::Plain, 19));
        terminal.lock().draw(&["notice".to_owned()], &lines, size);

        let message = Mutex::new(File::options().append(true).open(file.path()).unwrap());
        let ours = |panic: &std::panic::PanicHookInfo| panic.payload_as_str() == Some("of a test");
        std::panic::set_hook(Box::new(move |panic| {
            if ours(panic) {
                message.lock().unwrap().write_all(b"message\n").unwrap();
            }
        }));
        terminal.install_panic_hook();
        let panicked = std::thread::spawn(|| panic!("of a test")).join();
        drop(std::panic::take_hook());
        assert!(panicked.is_err());

        let written = std::fs::read_to_string(file.path()).unwrap().replace('\n', "\r\n");
        let length = |characters: usize| NonZero::new(characters as u16).unwrap();
        let mut terminal = vt100::Parser::new(length(size.rows), length(size.columns), 0);
        terminal.process(written.as_bytes());
        assert_eq!(terminal.screen().contents(), "notice\nmessage");
        assert!(!terminal.screen().hide_cursor());
    }
}
