//! The commands that the engine has yet to hand out. None leaves without being audited.

use super::Command;
use crate::invariants::{Auditor, Violation};
use std::collections::VecDeque;

pub(super) struct Outbox {
    commands: VecDeque<Command>,
    pub(super) auditor: Auditor,
    violation: Option<Violation>,
}

impl Outbox {
    pub(super) fn new(auditor: Auditor) -> Self {
        Self { commands: VecDeque::new(), auditor, violation: None }
    }

    pub(super) fn push(&mut self, command: Command) {
        self.commands.push_back(command);
    }

    pub(super) fn pop(&mut self) -> Option<Command> {
        let command = self.commands.pop_front()?;
        self.audit(|auditor| auditor.observe_command(&command));
        Some(command)
    }

    /// Checks the seven invariants at every step. Keeps the first violation.
    pub(super) fn audit(&mut self, check: impl FnOnce(&mut Auditor) -> Result<(), Violation>) {
        if let Err(violation) = check(&mut self.auditor) {
            self.violation.get_or_insert(violation);
        }
    }

    pub(super) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }
}
