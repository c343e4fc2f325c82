//! Runs the conformance suite on the built-in families.

use wallaby_train::{Device, Registry, conformance};

#[test]
fn every_built_in_family_keeps_the_contract() {
    for family in Registry::built_in().without_programs().families() {
        conformance::check(family.as_ref(), &Device::cpu()).unwrap();
    }
}
