use super::*;
use crate::encoding::Format::{self, *};
use crate::models::Models;
use crate::program::{Dynamic, ProgramSpec};
use crate::search::{Adaptation, LagRule};
use crate::space::Space;
use crate::spec::{PolicyKind, SamplerKind, Spec};

fn plain() -> Spec {
    Spec::new("a", Space::default(), 4, 9)
}

/// A new study of a command with two objectives, a GP and Hyperband.
fn demanding() -> Spec {
    let mut spec = plain();
    spec.models = Models(vec![[("command".to_owned(), "true".into())].into()]);
    spec.program = Some(ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
    spec.others.push(spec.objective.clone());
    spec.search.sampler = SamplerKind::Gp;
    spec.search.adaptation = Some(Adaptation { design: 2, rule: LagRule::Fixed });
    spec.search.policy = PolicyKind::hyperband(1, 3, 9, 4);
    Rules::for_new(&spec).store(&mut spec);
    spec
}

#[test]
fn each_protocol_carries_its_released_format() {
    assert_eq!([1, 2, 3, 4, 5, 6, 7, 8].map(Format::of_protocol), [V2, V3, V3, V4, V5, V6, V6, V7]);
    assert_eq!([9, 10, 11, 12, 13, 14].map(Format::of_protocol), [V7, V8, V9, V9, V10, V11]);
    assert_eq!(Format::of_protocol(u32::MAX), Format::NEWEST);
}

#[test]
fn a_plain_study_runs_on_every_release() {
    let mut spec = plain();
    Rules::for_new(&spec).store(&mut spec);
    assert_eq!(Feature::of_spec(&spec), []);
    assert_eq!(spec, plain());
}

#[test]
fn a_new_study_stores_the_rules_that_affect_it() {
    use Feature::*;
    let expected = [
        AdaptiveSampler,
        FrontPruning,
        Hypervolume,
        ScaledBrackets,
        SingleSource,
        ExactResume,
        Snapshots,
        ParallelSearch,
        TrialContract,
    ];
    assert_eq!(Feature::of_spec(&demanding()), expected);

    let mut spec = plain();
    let dynamic = Some(Dynamic::default());
    spec.program = Some(ProgramSpec { keeps_slots: true, dynamic, ..ProgramSpec::default() });
    spec.search.policy = PolicyKind::Median { grace_epochs: 1, min_trials: 2 };
    assert_eq!(Feature::of_spec(&spec), [DynamicSpace]);
    Rules::for_new(&spec).store(&mut spec);
    assert_eq!(
        Feature::of_spec(&spec),
        [DynamicSpace, MedianOfBest, ExactResume, Snapshots, ParallelSearch, TrialContract]
    );
}

#[test]
fn a_fallback_removes_its_rule_and_no_other() {
    let rules = Rules::of(&demanding());
    let optional: Vec<Rule> = rules.iter().filter(|rule| rule.fallback().is_some()).collect();
    assert_eq!(optional.len(), 8);
    for rule in optional {
        let mut spec = demanding();
        rules.with(rule, false).store(&mut spec);
        assert!(Rules::of(&spec).iter().eq(rules.iter().filter(|other| *other != rule)));
    }
}
