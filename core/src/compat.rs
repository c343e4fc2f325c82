//! Everything that differs between releases, by name. Internal to Wallaby, and not covered by its
//! compatibility promise.
//!
//! A [`Feature`] is an ability that older nodes lack. A [`Rule`] is a behaviour that older studies
//! lack, and must go on lacking. Other code asks for one of these, and compares no version numbers.

mod feature;
mod rules;

pub use feature::Feature;
pub use rules::{Rule, Rules};

#[cfg(test)]
mod tests;
