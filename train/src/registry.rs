//! The families that a study may name, ordered by name. Never builds a model.

use crate::families::linear::family::LinearFamily;
use crate::{
    Cnn, Family, Mlp, Neural, Program, Recurrent, Resnet, Transformer, Trees, UnitError, Workers,
};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::models::{FAMILY, family_of};
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::spec::Spec;
use wallaby_core::value::Config;
use wallaby_core::workload::{ProgramKind, Workload};

/// Families by name. Cloning shares them.
#[derive(Clone, Default)]
pub struct Registry(pub(crate) BTreeMap<&'static str, Arc<dyn Family>>);

/// A family's declaration, which study files are validated against.
#[derive(Debug, Clone, PartialEq)]
pub struct Declared {
    pub name: &'static str,
    pub parameters: Vec<Parameter>,
    /// See [`Family::wants_all_rows`].
    pub wants_all_rows: bool,
    /// See [`Family::program`].
    pub program: Option<&'static str>,
    /// See [`Family::reads_own_data`].
    pub reads_own_data: bool,
}

/// Why a family was not registered.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// The name is taken.
    #[error("family {0} is registered twice, expected different names")]
    Taken(&'static str),
}

impl Registry {
    /// A registry without families.
    pub fn empty() -> Self {
        Self::default()
    }

    /// The built-in families.
    pub fn built_in() -> Self {
        let families: [Arc<dyn Family>; 7] = [
            Arc::new(Neural(Cnn)),
            Arc::new(LinearFamily),
            Arc::new(Neural(Mlp)),
            Arc::new(Neural(Recurrent)),
            Arc::new(Neural(Resnet)),
            Arc::new(Neural(Transformer)),
            Arc::new(Trees),
        ];
        let all = families.into_iter().chain(programs());
        Self(all.map(|family| (family.name(), family)).collect())
    }

    /// Removes the families that run users' programs.
    pub fn without_programs(mut self) -> Self {
        self.0.retain(|_, family| family.program().is_none());
        self
    }

    /// The kind of user code, unless a user's family has taken the place of the built-in one.
    pub fn built_in_program(&self, workload: Workload) -> Option<ProgramKind> {
        let kind = workload.program_kind()?;
        self.get(kind.family())?.is_built_in_program().then_some(kind)
    }

    /// Whether the study starts user code. A stored study may not say so for a user's own family, so
    /// the specification alone cannot tell.
    pub fn runs_user_code(&self, spec: &Spec) -> bool {
        let mut families = spec.models.families().filter_map(|name| self.get(name));
        spec.workload().is_user_code() || families.any(|family| family.program().is_some())
    }

    /// Adds a family under its own name.
    ///
    /// # Errors
    /// The name is taken.
    pub fn register(&mut self, family: Arc<dyn Family>) -> Result<(), RegistryError> {
        let name = family.name();
        if self.0.contains_key(name) {
            return Err(RegistryError::Taken(name));
        }
        self.0.insert(name, family);
        Ok(())
    }

    /// The family of that name.
    pub fn get(&self, name: &str) -> Option<&Arc<dyn Family>> {
        self.0.get(name)
    }

    /// The family that a configuration names, and the configuration completed with defaults. It may
    /// lack inactive parameters, such as the momentum of an optimizer without one.
    ///
    /// # Errors
    /// [`UnitError::BadConfig`] if the family is not registered.
    pub fn of(&self, config: &Config) -> Result<(&dyn Family, Config), UnitError> {
        let name = family_of(config).unwrap_or_default();
        let unknown = || UnitError::BadConfig {
            parameter: FAMILY.to_owned(),
            found: name.to_owned(),
            expected: format!("one of {}", self.names().join(", ")),
        };
        let family = self.0.get(name).ok_or_else(unknown)?;
        Ok((family.as_ref(), complete(&family.parameters(), config)))
    }

    /// All names, in alphabetical order.
    pub fn names(&self) -> Vec<&'static str> {
        self.0.keys().copied().collect()
    }

    /// The declaration of each family.
    pub fn declared(&self) -> Vec<Declared> {
        let declared = |family: &Arc<dyn Family>| Declared {
            name: family.name(),
            parameters: family.parameters(),
            wants_all_rows: family.wants_all_rows(),
            program: family.program(),
            reads_own_data: family.reads_own_data(),
        };
        self.families().map(declared).collect()
    }

    /// All families, ordered by name.
    pub fn families(&self) -> impl Iterator<Item = &Arc<dyn Family>> {
        self.0.values()
    }
}

/// The families that run users' programs.
pub(crate) fn programs() -> impl Iterator<Item = Arc<dyn Family>> {
    ProgramKind::ALL.into_iter().map(|kind| -> Arc<dyn Family> {
        if kind.is_process_per_trial() {
            Arc::new(Program { kind })
        } else {
            Arc::new(Workers::of(kind))
        }
    })
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.names()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Metrics, Trained, Unit};
    use wallaby_core::models::Models;
    use wallaby_core::space::Space;
    use wallaby_data::PartitionRows;

    /// A user's family that delegates to a built-in one, under the given name.
    struct Wrapper(&'static str, Workers);

    impl Family for Wrapper {
        fn name(&self) -> &'static str {
            self.0
        }

        fn parameters(&self) -> Vec<Parameter> {
            self.1.parameters()
        }

        fn program(&self) -> Option<&'static str> {
            self.1.program()
        }

        fn train(&self, unit: &Unit<'_>, rows: &dyn PartitionRows) -> Result<Trained, UnitError> {
            self.1.train(unit, rows)
        }

        fn validate(
            &self,
            unit: &Unit<'_>,
            rows: &dyn PartitionRows,
        ) -> Result<Metrics, UnitError> {
            self.1.validate(unit, rows)
        }
    }

    #[test]
    fn a_family_that_replaces_a_built_in_program_is_not_bypassed() {
        let workload = Workload::Program(ProgramKind::Class);
        assert_eq!(Registry::built_in().built_in_program(workload), Some(ProgramKind::Class));

        let mut registry = Registry::built_in().without_programs();
        registry.register(Arc::new(Wrapper("python", Workers::of(ProgramKind::Class)))).unwrap();
        assert_eq!(registry.built_in_program(workload), None);
    }

    #[test]
    fn a_format_2_study_of_a_users_program_family_runs_user_code() {
        let mut registry = Registry::built_in();
        registry.register(Arc::new(Wrapper("own", Workers::of(ProgramKind::Class)))).unwrap();
        for (family, expected) in [("own", true), ("mlp", false)] {
            let models = Models(vec![Config::from([(FAMILY.to_owned(), family.into())])]);
            let spec = Spec { models, ..Spec::new("a", Space::default(), 1, 1) };
            assert_eq!(registry.runs_user_code(&spec), expected);
        }
    }

    #[test]
    fn a_name_is_registered_once() {
        let mut registry = Registry::built_in();
        assert_eq!(registry.register(Arc::new(Neural(Mlp))), Err(RegistryError::Taken("mlp")));
        assert!(registry.get("mlp").is_some());
        assert!(registry.get("perceptron").is_none());
    }

    #[test]
    fn parameters_of_the_same_name_agree_across_families() {
        let registry = Registry::built_in();
        let all: Vec<_> = registry.families().flat_map(|family| family.parameters()).collect();
        for one in &all {
            let others = all.iter().filter(|other| other.name == one.name);
            for other in others {
                assert!(one.is_like(other), "{}", one.name);
            }
        }
    }
}
