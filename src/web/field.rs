//! What a call is given beside its path: in the address of a question, else in the body.

use serde_json::{Value, json};

/// See the module.
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) about: &'static str,
}

/// What a field holds. Most become the flag of the same name.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    /// One of these texts.
    Word(&'static [&'static str]),
    /// A whole number from 0.
    Count,
    Number,
    /// A whole number, or a text such as `+16`.
    Amount,
    /// True or false.
    Bool,
    /// The same, for a flag without a value.
    Switch,
    /// A text that becomes the standard input of the command.
    Input,
    /// An object whose fields become arguments.
    Config,
}

pub(super) const fn field(name: &'static str, kind: Kind, about: &'static str) -> Field {
    Field { name, kind, about }
}

impl Field {
    pub(super) fn is_needed(&self) -> bool {
        matches!(self.kind, Kind::Input | Kind::Config)
    }

    /// The value that a text in an address stands for.
    pub(super) fn value_of(&self, text: String) -> Value {
        match self.kind {
            Kind::Text | Kind::Word(_) | Kind::Input => text.into(),
            _ => serde_json::from_str(&text).unwrap_or_else(|_| text.into()),
        }
    }

    /// What is wrong with a value, if anything is.
    pub(super) fn mistake(&self, value: &Value) -> Option<String> {
        let (fits, expected) = match self.kind {
            Kind::Text | Kind::Input => (value.is_string(), "a text"),
            Kind::Word(words) => (words.iter().any(|word| value == word), &*words.join(" or ")),
            Kind::Count => (value.is_u64(), "an integer"),
            Kind::Number => (value.is_number(), "a number"),
            Kind::Amount => (value.is_u64() || value.is_string(), "an integer, or \"+N\""),
            Kind::Bool | Kind::Switch => (value.is_boolean(), "true or false"),
            Kind::Config => (value.is_object(), "an object"),
        };
        (!fits).then(|| format!("{} = {:.60}: expected {expected}", self.name, value.to_string()))
    }

    /// The values that are no mistake, as JSON Schema.
    pub(super) fn schema(&self) -> Value {
        let mut schema = match self.kind {
            Kind::Text | Kind::Input => json!({"type": "string"}),
            Kind::Word(words) => json!({"type": "string", "enum": words}),
            Kind::Count => json!({"type": "integer", "minimum": 0}),
            Kind::Number => json!({"type": "number"}),
            Kind::Amount => json!({"type": ["integer", "string"], "minimum": 0}),
            Kind::Bool | Kind::Switch => json!({"type": "boolean"}),
            Kind::Config => json!({"type": "object"}),
        };
        schema["description"] = self.about.into();
        schema
    }
}
