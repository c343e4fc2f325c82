//! Awaitable Ctrl-C and SIGTERM. SIGHUP keeps its default handling, so that `nohup` works.

use std::io;

/// The signals received since [`Signals::listen`]. None is lost between waits.
#[cfg(unix)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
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
        Ok(Self { interrupt: signal(interrupt)?, terminate: signal(terminate)? })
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
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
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
