//! Ctrl-C and requests to terminate, as something to wait for. A hang-up is left to the system, so
//! that `nohup` works.

use std::io;

/// The signals of this process from [`Signals::listen`] on: none is lost between two.
#[cfg(unix)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    /// From now on the process does not end by them.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn listen() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let (interrupt, terminate) = (SignalKind::interrupt(), SignalKind::terminate());
        Ok(Self { interrupt: signal(interrupt)?, terminate: signal(terminate)? })
    }

    /// The same; the handler itself also tells `machine` of SIGTERM, before a program's exit is seen.
    pub(crate) fn listen_for(machine: Option<&wallaby_programs::Machine>) -> io::Result<Self> {
        let signals = Self::listen()?;
        if let Some(machine) = machine {
            signal_hook::flag::register(signal_hook::consts::SIGTERM, machine.termination_flag())?;
        }
        Ok(signals)
    }

    /// Waits for the next.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// The signals of this process from [`Signals::listen`] on: none is lost between two.
#[cfg(windows)]
pub(crate) struct Signals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl Signals {
    /// From now on the process does not end by them.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn listen() -> io::Result<Self> {
        tokio::signal::windows::ctrl_c().map(Self)
    }

    /// Waits for the next.
    pub(crate) async fn next(&mut self) {
        self.0.recv().await;
    }
}
