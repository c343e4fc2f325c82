//! The live terminal view of a run: a progress bar, the best trial and a line per slot, redrawn in
//! place. Notices of unusual events scroll above it.
//!
//! A separate thread draws a few times per second, and only after a change, so that a slow or
//! stopped terminal never delays the study.

mod board;
mod layout;
mod line;
mod resizing;
mod screen;
mod slot_table;

use super::{Progress, Running};
use board::Board;
use console::Term;
use layout::Size;
use resizing::Resizing;
use screen::Screen;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use wallaby_actors::clock::Clock;
use wallaby_core::record::Entry;
use wallaby_core::study::Study;

/// The minimum time between frames.
const FRAME: Duration = Duration::from_millis(100);

/// How long SIGCONT may take to be delivered after the process resumes.
const SIGNAL: Duration = Duration::from_millis(10);

/// The terminal, shared between the live view and other code that prints.
#[derive(Clone)]
pub(crate) struct Stage(Arc<Mutex<Screen>>);

impl Stage {
    /// The terminal on standard output. `None` if stdout is not a terminal, or is a dumb one.
    pub(crate) fn of_stdout() -> Option<Self> {
        let term = Term::buffered_stdout();
        let able = term.is_term() && !console::is_dumb();
        let screen = Screen::new(term, console::colors_enabled());
        able.then(|| Self(Arc::new(Mutex::new(screen))))
    }

    /// Erases the view while `say` prints. The next frame redraws it.
    pub(crate) fn aside<T>(&self, say: impl FnOnce() -> T) -> T {
        let mut screen = self.lock();
        let size = screen.size();
        screen.erase(size);
        say()
    }

    /// Installs a panic hook that erases the view first, so that the message is not overdrawn.
    pub(crate) fn make_way_for_panics(&self) {
        let stage = self.clone();
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            // A thread that panics while drawing already holds the lock.
            let screen = stage.0.try_lock().map(|mut screen| {
                let size = screen.size();
                screen.erase(size);
                screen
            });
            before(panic);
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
pub(crate) struct Surroundings {
    /// The units in flight, identified by slot index.
    pub(crate) running: watch::Receiver<Vec<Running>>,
    /// Whether a pause has been requested.
    pub(crate) pausing: watch::Receiver<bool>,
    /// Slot names by index. Empty if the index suffices.
    pub(crate) places: watch::Receiver<Vec<String>>,
}

impl Surroundings {
    /// For a study on a single node.
    pub(crate) fn of_node(
        running: watch::Receiver<Vec<Running>>,
        pausing: watch::Receiver<bool>,
    ) -> Self {
        Self { running, pausing, places: watch::channel(Vec::new()).1 }
    }
}

/// The live view of a running study. Dropping it erases the view.
pub(crate) struct Live {
    board: Arc<Mutex<Board>>,
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Live {
    /// Starts the render thread for `study`, which runs on `slots` slots.
    pub(crate) fn start(
        stage: Stage,
        study: &Study,
        slots: u32,
        surroundings: Surroundings,
    ) -> Self {
        let board = Arc::new(Mutex::new(Board::new(study, slots)));
        let (stop, stopped) = channel();
        let artist = Artist {
            stage,
            board: Arc::clone(&board),
            surroundings,
            continued: continued(),
            resizing: Resizing::default(),
            last: None,
        };
        let thread = std::thread::Builder::new().name("wallaby-view".to_owned());
        // If the thread cannot start, the study runs without a view.
        let thread = thread.spawn(move || artist.work(&stopped)).ok();
        Self { board, stop: Some(stop), thread }
    }
}

impl Progress for Live {
    fn entry(&mut self, study: &Study, entry: &Entry) {
        self.board.lock().unwrap_or_else(PoisonError::into_inner).entry(study, entry);
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic of that thread.
            let _ = thread.join();
        }
    }
}

/// A flag that is set whenever the process receives SIGCONT.
fn continued() -> Arc<AtomicBool> {
    let continued = Arc::new(AtomicBool::new(false));
    #[cfg(unix)]
    // On failure the view may overdraw the shell's output, which must not stop the study.
    let _ = signal_hook::flag::register(signal_hook::consts::SIGCONT, Arc::clone(&continued));
    continued
}

/// The state of the render thread.
struct Artist {
    stage: Stage,
    board: Arc<Mutex<Board>>,
    surroundings: Surroundings,
    continued: Arc<AtomicBool>,
    resizing: Resizing,
    last: Option<(Vec<line::Line>, Size)>,
}

impl Artist {
    fn work(mut self, stopped: &Receiver<()>) {
        let mut clock = Clock::start();
        loop {
            let waited = Instant::now();
            let end = stopped.recv_timeout(FRAME) != Err(RecvTimeoutError::Timeout);
            if waited.elapsed() > FRAME * 2 {
                std::thread::sleep(SIGNAL);
            }
            if self.continued.swap(false, Ordering::Relaxed) {
                // The shell has written below the view.
                self.stage.lock().abandon();
            }
            self.frame(&mut clock, end);
            if end {
                return;
            }
        }
    }

    /// Redraws if anything changed. The last frame erases the view and leaves only the notices.
    fn frame(&mut self, clock: &mut Clock, last: bool) {
        let mut screen = self.stage.lock();
        let size = screen.size();
        if self.resizing.goes_on(size, Instant::now()) && !last {
            return;
        }
        let (news, lines) = {
            let mut board = self.board.lock().unwrap_or_else(PoisonError::into_inner);
            let Surroundings { running, pausing, places } = &self.surroundings;
            board.running.clone_from(&running.borrow());
            board.pausing = *pausing.borrow();
            board.places.clone_from(&places.borrow());
            if !board.places.is_empty() {
                board.slots = u32::try_from(board.places.len()).unwrap_or(u32::MAX);
            }
            let lines = layout::lines(&board, clock.now(), size);
            (board.take_news(), if last { Vec::new() } else { lines })
        };
        let next = Some((lines, size));
        if news.is_empty() && !screen.is_blank() && next == self.last {
            return;
        }
        if let Some((lines, size)) = &next {
            screen.draw(&news, lines, *size);
        }
        self.last = next;
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use line::{Line, Tone};
    use std::fs::File;
    use std::io::Write;
    use std::num::NonZero;

    #[test]
    fn a_panic_of_any_thread_takes_the_view_away_before_its_message() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let term = Term::read_write_pair(File::open(file.path()).unwrap(), file.reopen().unwrap());
        let stage = Stage(Arc::new(Mutex::new(Screen::new(term, false))));
        let size = Size { columns: 20, rows: 6 };
        let lines = ["one", "two"].map(|text| Line::new(text, Tone::Plain, 19));
        stage.lock().draw(&["news".to_owned()], &lines, size);

        let message = Mutex::new(File::options().append(true).open(file.path()).unwrap());
        let ours = |panic: &std::panic::PanicHookInfo| panic.payload_as_str() == Some("of a test");
        std::panic::set_hook(Box::new(move |panic| {
            if ours(panic) {
                message.lock().unwrap().write_all(b"message\n").unwrap();
            }
        }));
        stage.make_way_for_panics();
        let panicked = std::thread::spawn(|| panic!("of a test")).join();
        drop(std::panic::take_hook());
        assert!(panicked.is_err());

        let written = std::fs::read_to_string(file.path()).unwrap().replace('\n', "\r\n");
        let length = |characters: usize| NonZero::new(characters as u16).unwrap();
        let mut terminal = vt100::Parser::new(length(size.rows), length(size.columns), 0);
        terminal.process(written.as_bytes());
        assert_eq!(terminal.screen().contents(), "news\nmessage");
        assert!(!terminal.screen().hide_cursor());
    }
}
