//! What a study runs: a model family that is compiled in, or user code of some kind.
//! Derived from the stored specification, and never stored itself.

mod program_kind;

pub use program_kind::ProgramKind;

use crate::models::{FAMILY, Models, family_of};
use crate::program::{FOLDER, ProgramSpec};
use crate::space::Domain;
use crate::spec::Spec;
use crate::value::Value;

/// What the trials of a study run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Model families in this process: the built-in ones, or a user's in Rust.
    Family,
    /// User code in processes of its own.
    Program(ProgramKind),
    /// Settings of user code without a known kind of it, as in a simulation. No executor runs it.
    HostingFamily {
        /// See [`ProgramSpec::keeps_slots`].
        keeps_slots: bool,
    },
}

impl Workload {
    /// The workload of a study with these fixed settings.
    pub fn of(models: &Models, program: Option<&ProgramSpec>) -> Self {
        // A Rust family may have a program's name, but only a program has a working directory too.
        let model = models.0.first().filter(|model| model.contains_key(FOLDER));
        let kind = model.and_then(family_of).and_then(ProgramKind::of_family);
        match (kind, program) {
            (None, None) => Self::Family,
            (Some(kind), None) => Self::Program(kind),
            (Some(ProgramKind::Function), Some(program)) if program.function_hops.is_some() => {
                Self::Program(ProgramKind::HoppingFunction)
            }
            (Some(ProgramKind::Command), Some(program)) if program.function_hops.is_some() => {
                Self::Program(ProgramKind::HoppingCommand)
            }
            (Some(kind), Some(program)) if kind.is_process_per_trial() == program.keeps_slots => {
                Self::Program(kind)
            }
            (_, Some(program)) => Self::HostingFamily { keeps_slots: program.keeps_slots },
        }
    }

    /// Whether it starts processes with user code. For a permission see [`Spec::may_run_user_code`].
    pub fn is_user_code(self) -> bool {
        self != Self::Family
    }

    /// The kind of user code, if Wallaby starts it.
    pub fn program_kind(self) -> Option<ProgramKind> {
        match self {
            Self::Program(kind) => Some(kind),
            Self::Family | Self::HostingFamily { .. } => None,
        }
    }

    /// Whether the scheduler's rules for user code apply.
    pub fn is_scheduled_as_program(self) -> bool {
        matches!(self, Self::Program(_) | Self::HostingFamily { .. })
    }

    /// Whether a trial's process waits in its slot between units, as a command's or function's does.
    pub fn keeps_slots(self) -> bool {
        match self {
            Self::Program(kind) => kind.is_process_per_trial(),
            Self::HostingFamily { keeps_slots } => keeps_slots,
            Self::Family => false,
        }
    }

    /// Whether its trials hop between long-lived worker processes, as those of a class or worker do.
    pub fn uses_workers(self) -> bool {
        self.is_scheduled_as_program() && !self.keeps_slots()
    }

    /// Whether a unit can train on several partitions of its node before it saves.
    pub(crate) fn trains_in_visits(self) -> bool {
        self.program_kind().is_some() && self.uses_workers()
    }

    /// Whether it is a function that trains on the study's partitions.
    pub(crate) fn is_hopping_function(self) -> bool {
        self == Self::Program(ProgramKind::HoppingFunction)
    }

    /// See [`ProgramKind::hops_with_folder`].
    pub fn hops_with_folder(self) -> bool {
        self.program_kind().is_some_and(ProgramKind::hops_with_folder)
    }

    /// Whether it is a command that trains on the study's shards.
    pub fn is_hopping_command(self) -> bool {
        self == Self::Program(ProgramKind::HoppingCommand)
    }
}

impl Spec {
    /// What its trials run.
    pub fn workload(&self) -> Workload {
        Workload::of(&self.models, self.program.as_ref())
    }

    /// See [`ProgramSpec::companions`].
    pub fn companions(&self) -> &[String] {
        self.program.as_ref().and_then(|it| it.companions.as_deref()).unwrap_or_default()
    }

    /// Whether a node of any release might start user code for it. The specification is not trusted
    /// to be consistent, so any sign of user code counts.
    pub fn may_run_user_code(&self) -> bool {
        let is_program =
            |family: &Value| family.as_text().and_then(ProgramKind::of_family).is_some();
        let searches_program = match self.search.space.domains.get(FAMILY) {
            Some(Domain::Choice(families) | Domain::Ordered(families)) => {
                families.iter().any(is_program)
            }
            Some(_) => true,
            None => false,
        };
        let mut configs = self.models.0.iter().chain(&self.search.first);
        let names_program = configs.any(|config| {
            config.contains_key(FOLDER) || config.get(FAMILY).is_some_and(is_program)
        });
        self.workload().is_user_code() || searches_program || names_program
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::Space;
    use crate::value::Config;

    fn spec(family: &str, has_folder: bool, keeps_slots: Option<bool>) -> Spec {
        let mut model = Config::from([(FAMILY.to_owned(), family.into())]);
        if has_folder {
            model.insert(FOLDER.to_owned(), ".".into());
        }
        let program =
            keeps_slots.map(|keeps_slots| ProgramSpec { keeps_slots, ..ProgramSpec::default() });
        Spec { models: Models(vec![model]), program, ..Spec::new("a", Space::default(), 1, 1) }
    }

    #[test]
    fn the_workload_agrees_with_the_stored_scheduling_flag() {
        use ProgramKind::*;
        let cases = [
            ("mlp", false, None, Workload::Family),
            ("worker", false, None, Workload::Family),
            ("command", true, Some(true), Workload::Program(Command)),
            ("function", true, Some(true), Workload::Program(Function)),
            ("python", true, Some(false), Workload::Program(Class)),
            ("worker", true, Some(false), Workload::Program(Worker)),
            ("own", true, Some(false), Workload::HostingFamily { keeps_slots: false }),
            ("python", true, Some(true), Workload::HostingFamily { keeps_slots: true }),
        ];
        for (family, has_folder, keeps_slots, expected) in cases {
            let workload = spec(family, has_folder, keeps_slots).workload();
            assert_eq!(workload, expected);
            assert_eq!(workload.keeps_slots(), keeps_slots == Some(true), "{workload:?}");
            assert_eq!(workload.uses_workers(), keeps_slots == Some(false), "{workload:?}");
        }
        assert!(spec("command", true, None).workload().is_user_code());
    }

    #[test]
    fn any_sign_of_user_code_needs_the_permission() {
        let built_in = spec("mlp", false, None);
        assert!(!built_in.may_run_user_code());
        assert!(spec("mlp", true, None).may_run_user_code());
        assert!(spec("mlp", false, Some(true)).may_run_user_code());
        assert!(spec("command", false, None).may_run_user_code());

        let program = spec("command", false, None).models.0.remove(0);
        let mut second_model = built_in.clone();
        second_model.models.0.push(program.clone());
        assert!(second_model.may_run_user_code());
        let mut first_trial = built_in.clone();
        first_trial.search.first.push(program);
        assert!(first_trial.may_run_user_code());

        for (other, expected) in [("trees", false), ("command", true)] {
            let mut searched = built_in.clone();
            let families = Domain::Choice(vec!["mlp".into(), other.into()]);
            searched.search.space.domains.insert(FAMILY.to_owned(), families);
            assert_eq!(searched.may_run_user_code(), expected);
        }
    }
}
