//! The families that a study may name, ordered by name. Never builds a model.

use crate::families::linear::family::LinearFamily;
use crate::{Cnn, Family, Mlp, Neural, Program, Recurrent, Resnet, Transformer, Trees, UnitError};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::models::{FAMILY, family_of};
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::value::Config;
use wallaby_core::workload::ProgramKind;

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
    /// The family would start a user's program.
    #[error(
        "family {0} starts a program, expected one that trains in this process; use model.worker"
    )]
    StartsProgram(&'static str),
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
        let programs =
            ProgramKind::ALL.map(|kind| -> Arc<dyn Family> { Arc::new(Program { kind }) });
        let all = families.into_iter().chain(programs);
        Self(all.map(|family| (family.name(), family)).collect())
    }

    /// Removes the families that run users' programs.
    pub fn without_programs(mut self) -> Self {
        self.0.retain(|_, family| family.program().is_none());
        self
    }

    /// Adds a family under its own name.
    ///
    /// # Errors
    /// See [`RegistryError`].
    pub fn register(&mut self, family: Arc<dyn Family>) -> Result<(), RegistryError> {
        let name = family.name();
        if self.0.contains_key(name) {
            return Err(RegistryError::Taken(name));
        }
        if family.program().is_some() {
            return Err(RegistryError::StartsProgram(name));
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

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.names()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_that_starts_a_program_is_rejected() {
        let registered =
            Registry::empty().register(Arc::new(Program { kind: ProgramKind::Worker }));
        assert_eq!(registered, Err(RegistryError::StartsProgram("worker")));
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
