//! A study's fixed hyperparameters: one set for each model family that it compares.

use crate::value::{Config, Value};
use minicbor::{Decode, Encode};

/// The setting that names the family of a trial's model. It is fixed or searched like any other.
pub const FAMILY: &str = "family";

/// The fixed settings of each family, including its defaults. Empty if the study searches settings
/// that Wallaby does not interpret.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Models(pub Vec<Config>);

impl Models {
    /// The names of the families.
    pub fn families(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(family_of)
    }

    /// A trial's full configuration: the searched values, and the fixed ones of its family.
    pub fn complete(&self, searched: Config) -> Config {
        let family = searched.get(FAMILY);
        let matches_family = |model: &&Config| family.is_none() || model.get(FAMILY) == family;
        let mut config = self.0.iter().find(matches_family).cloned().unwrap_or_default();
        config.extend(searched);
        config
    }
}

/// The family of a configuration.
pub fn family_of(config: &Config) -> Option<&str> {
    config.get(FAMILY).and_then(Value::as_text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_has_the_settings_of_its_own_family() {
        let model = |family: &str, name: &str| -> Config {
            [(FAMILY.to_owned(), family.into()), (name.to_owned(), 1.into())].into()
        };
        let models = Models(vec![model("cnn", "kernel"), model("mlp", "width")]);
        let searched: Config =
            [(FAMILY.to_owned(), "mlp".into()), ("rate".to_owned(), 0.5.into())].into();
        let names = models.complete(searched).into_keys().collect::<Vec<_>>();
        assert_eq!(names, ["family", "rate", "width"]);
        assert_eq!(models.complete(Config::new()), model("cnn", "kernel"));
        assert_eq!(models.families().collect::<Vec<_>>(), ["cnn", "mlp"]);
    }
}
