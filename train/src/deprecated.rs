//! Released items that something else has superseded. Nothing in Wallaby uses them.

use crate::registry::{Registry, programs};

impl Registry {
    /// The same with fresh program families, which check each class again.
    #[deprecated(since = "0.4.0", note = "each study's executor checks its class")]
    pub fn with_own_programs(mut self) -> Self {
        self.0.extend(programs().map(|family| (family.name(), family)));
        self
    }

    /// Whether the family of this name runs users' programs.
    #[deprecated(since = "0.4.0", note = "use `Spec::workload`, or `Family::program`")]
    pub fn is_program(&self, name: &str) -> bool {
        self.get(name).is_some_and(|family| family.program().is_some())
    }
}

impl crate::Progress {
    #[deprecated(note = "renamed to `set_done`")]
    pub fn is_at(&self, done: usize, expected: usize) -> Result<(), crate::UnitError> {
        self.set_done(done, expected)
    }

    #[deprecated(note = "renamed to `heartbeat`")]
    pub fn waits(&self) -> Result<(), crate::UnitError> {
        self.heartbeat()
    }

    #[deprecated(note = "renamed to `check_stop`")]
    pub fn go_on(&self) -> Result<(), crate::UnitError> {
        self.check_stop()
    }
}

impl<'a> crate::Settings<'a> {
    #[deprecated(note = "renamed to `string`")]
    pub fn word(self, name: &str) -> Result<&'a str, crate::UnitError> {
        self.string(name)
    }
}
