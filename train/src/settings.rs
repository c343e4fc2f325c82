//! Reads a configuration: typed values by name, checked against what a family declares.
//! Adds no defaults; the caller completes the configuration before.

use crate::{Activation, UnitError};
use wallaby_core::parameter::Parameter;
use wallaby_core::value::{Config, Value};

/// A typed view of a configuration.
#[derive(Debug, Clone, Copy)]
pub struct Settings<'a>(pub &'a Config);

impl<'a> Settings<'a> {
    /// Checks that every declared parameter is present and has an accepted value.
    ///
    /// # Errors
    /// [`UnitError::BadConfig`] for the first that is not.
    pub fn check(self, parameters: &[Parameter]) -> Result<(), UnitError> {
        for parameter in parameters {
            let value = self.0.get(parameter.name);
            if !value.is_some_and(|value| parameter.accepts.contains(value)) {
                return Err(bad_config(parameter.name, value, parameter.accepts.expected()));
            }
        }
        Ok(())
    }

    /// A number.
    ///
    /// # Errors
    /// It is missing or not a number.
    pub fn number(self, name: &str) -> Result<f64, UnitError> {
        self.read(name, "a number", Value::as_f64)
    }

    /// A non-negative integer.
    ///
    /// # Errors
    /// It is missing or not such an integer.
    pub fn count(self, name: &str) -> Result<usize, UnitError> {
        self.read(name, "an integer", as_count)
    }

    /// `true` or `false`.
    ///
    /// # Errors
    /// It is missing or not a boolean.
    pub fn flag(self, name: &str) -> Result<bool, UnitError> {
        let flag = |value: &Value| match value {
            Value::Bool(flag) => Some(*flag),
            _ => None,
        };
        self.read(name, "true or false", flag)
    }

    /// A string.
    ///
    /// # Errors
    /// It is missing or not a string.
    pub fn string(self, name: &str) -> Result<&'a str, UnitError> {
        self.read(name, "a string", Value::as_text)
    }

    /// A list of non-negative integers.
    ///
    /// # Errors
    /// It is missing or not such a list.
    pub fn counts(self, name: &str) -> Result<Vec<usize>, UnitError> {
        let list = |value: &'a Value| value.as_list()?.iter().map(as_count).collect();
        self.read(name, "a list of integers", list)
    }

    /// The activation function.
    ///
    /// # Errors
    /// It is missing or there is no such function.
    pub fn activation(self) -> Result<Activation, UnitError> {
        let expected = format!("one of {}", Activation::NAMES.join(", "));
        self.read("activation", &expected, |value| value.as_text()?.parse().ok())
    }

    fn read<T>(
        self,
        name: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<T, UnitError> {
        let value = self.0.get(name);
        value.and_then(convert).ok_or_else(|| bad_config(name, value, expected.to_owned()))
    }
}

fn as_count(value: &Value) -> Option<usize> {
    value.as_i64().and_then(|number| usize::try_from(number).ok())
}

fn bad_config(parameter: &str, value: Option<&Value>, expected: String) -> UnitError {
    let found = value.map_or_else(|| "missing".to_owned(), Value::to_string);
    UnitError::BadConfig { parameter: parameter.to_owned(), found, expected }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::parameter::Accepts;

    #[test]
    fn a_value_outside_its_bounds_is_named_with_what_was_expected() {
        let parameter = Parameter::new("layers", Accepts::Int { low: 1, high: 4 }, 1, "");
        let config = Config::from([("layers".to_owned(), Value::Int(9))]);
        let error = Settings(&config).check(std::slice::from_ref(&parameter)).unwrap_err();
        let text = "parameter layers is 9, expected an integer from 1 to 4";
        assert_eq!(error.to_string(), text);
        let error = Settings(&Config::new()).check(&[parameter]).unwrap_err();
        assert!(error.to_string().starts_with("parameter layers is missing"));
    }

    #[test]
    fn negative_number_is_not_a_count() {
        let config = Config::from([("width".to_owned(), Value::Int(-1))]);
        assert!(Settings(&config).count("width").is_err());
        assert_eq!(Settings(&config).number("width"), Ok(-1.0));
    }
}
