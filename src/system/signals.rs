//! Awaitable Ctrl-C and SIGTERM. SIGHUP keeps its default handling, so that `nohup` works.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, LazyLock};

const ECHO_TIME: std::time::Duration = std::time::Duration::from_secs(2);

static IS_TERMINATING: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static HAS_NOTICE: AtomicBool = AtomicBool::new(false);

/// Whether SIGTERM has come since [`Signals::listen`].
pub(crate) fn is_terminating() -> bool {
    IS_TERMINATING.load(SeqCst)
}

/// Acts as SIGTERM, unless that has come. The machine's shutdown follows a notice, so SIGTERM is then no
/// second signal.
pub(crate) fn terminate_once() {
    HAS_NOTICE.store(true, SeqCst);
    if !is_terminating() {
        // It fails only for an invalid signal.
        let _ = signal_hook::low_level::raise(signal_hook::consts::SIGTERM);
    }
}

/// The signals received since [`Signals::listen`]. None is lost between waits.
#[cfg(unix)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    /// When SIGTERM last came.
    terminated: Option<std::time::Instant>,
    was_terminated: bool,
}

#[cfg(unix)]
impl Signals {
    /// Installs the handlers, after which these signals no longer terminate the process.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn listen() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let interrupt = SignalKind::interrupt();
        let terminate = SignalKind::terminate();
        let (interrupt, terminate) = (signal(interrupt)?, signal(terminate)?);
        signal_hook::flag::register(signal_hook::consts::SIGTERM, Arc::clone(&IS_TERMINATING))?;
        Ok(Self { interrupt, terminate, terminated: None, was_terminated: false })
    }

    /// Like [`Signals::listen`]. The handler also flags SIGTERM to `machine`, before any program's
    /// exit is observed.
    pub(crate) fn listen_for(machine: Option<&wallaby_programs::Machine>) -> io::Result<Self> {
        let signals = Self::listen()?;
        if let Some(machine) = machine {
            signal_hook::flag::register(signal_hook::consts::SIGTERM, machine.termination_flag())?;
        }
        Ok(signals)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => return,
                _ = self.terminate.recv() => {}
            }
            if !std::mem::replace(&mut self.was_terminated, true) || !HAS_NOTICE.load(SeqCst) {
                self.terminated = Some(std::time::Instant::now());
                return;
            }
        }
    }

    /// Whether the last signal was SIGTERM.
    pub(crate) fn has_got_sigterm(&self) -> bool {
        self.terminated.is_some()
    }

    /// Like [`Signals::next`], but skips the echo of a SIGTERM: a whole job gets it, and a parent
    /// process passes it on as well.
    pub(crate) async fn next_distinct(&mut self) {
        let first = self.terminated.take();
        self.next().await;
        while first.zip(self.terminated.take()).is_some_and(|(first, now)| now - first < ECHO_TIME)
        {
            self.next().await;
        }
    }
}

/// The signals received since [`Signals::listen`]. None is lost between waits.
#[cfg(windows)]
pub(crate) struct Signals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl Signals {
    /// Installs the handler, after which Ctrl-C no longer terminates the process.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn listen() -> io::Result<Self> {
        tokio::signal::windows::ctrl_c().map(Self)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) {
        self.0.recv().await;
    }
}
