//! The estimate of the time left, in virtual time. Trials differ fourfold in speed.

use super::promotion::{
    STARTUP, bowl, journal, noise, of_trials, program, spec, undeclared, with_rules,
};
use wallaby_core::search::LagRule;
use wallaby_core::spec::{Inputs, PolicyKind, SamplerKind, Spec};
use wallaby_core::study::{Baseline, Study};

const EPOCHS: u32 = 27;
const MEDIAN: PolicyKind = PolicyKind::Median { grace_epochs: 3, min_trials: 3 };
const HALVING: PolicyKind = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 27 };

fn default_study() -> Spec {
    spec(20, EPOCHS, Inputs::Named { lag: 11 })
}

/// A script that cannot resume, declares no length, and takes as long to start as six epochs.
fn plain_script(spec: Spec) -> Spec {
    let is_default = spec.reinvests();
    let mut spec = program(if is_default { undeclared(spec) } else { spec }, false);
    spec.budget.epochs = *wallaby_core::spec::EPOCHS.end();
    spec.models.0[0].insert(STARTUP.to_owned(), 6.0.into());
    spec
}

fn with_policy(policy: PolicyKind, trials: u32) -> Spec {
    let mut spec = of_trials(spec(trials, EPOCHS, Inputs::Arrived));
    (spec.search.policy, spec.search.sampler) = (policy, SamplerKind::Random);
    (spec.search.promotion, spec.search.models_curves) = (None, None);
    spec.search.adapt(LagRule::Fixed);
    with_rules(spec)
}

/// At each tenth of the study's time up to the eighth, where an estimate is shown: whether it is within a
/// factor of 1.5, and whether it is that or shows a range that holds the truth.
fn estimates(spec: Spec, slots: u32) -> Vec<[bool; 2]> {
    let spread = [0.02, 0.004][spec.seed as usize / 2 % 2];
    let loss = |config: &_, epoch: f64| bowl(config) + 1.0 / epoch + spread * noise(config, epoch);
    let (_, entries) = journal(spec, slots, EPOCHS, loss);
    let total = Study::replay(&entries).unwrap().active_millis as f64;
    let mut study = Study::replay(&entries[..1]).unwrap();
    let (mut estimates, mut tenth) = (Vec::new(), 1.0);
    for entry in &entries[1..] {
        study.apply(entry).unwrap();
        let elapsed = study.active_millis as f64;
        if tenth <= 8.0 && elapsed >= total * tenth / 10.0 {
            tenth += 1.0;
            let truth = (total - elapsed) / 1000.0;
            estimates.extend(study.estimate_time_left(Baseline::default()).map(|left| {
                let is_close = (left.seconds / truth).ln().abs() <= 1.5_f64.ln();
                let is_covered =
                    left.range.is_some_and(|[low, high]| (low..=high).contains(&truth));
                [is_close, is_close || is_covered]
            }));
        }
    }
    assert!(estimates.len() >= 5, "it is shown too late");
    assert_eq!(study.estimate_time_left(Baseline::default()).map(|it| it.seconds), Some(0.0));
    estimates
}

/// Of ten studies, how many have only close estimates. Also the share of the estimates that are close or in
/// their range.
#[allow(clippy::print_stdout, reason = "the benchmarks quote these figures")]
fn measure(name: &str, spec: &Spec) -> (usize, f64) {
    let run = |seed| estimates(Spec { seed, ..spec.clone() }, [1, 4][seed as usize % 2]);
    let runs: Vec<_> = (0..10).map(run).collect();
    let studies = [0, 1].map(|at| runs.iter().filter(|run| run.iter().all(|it| it[at])).count());
    let all = runs.concat();
    let shares = [0, 1].map(|at| all.iter().filter(|it| it[at]).count() as f64 / all.len() as f64);
    println!(
        "{name}: close, and close or in range: {shares:.2?} of estimates, {studies:?} studies"
    );
    (studies[0], shares[1])
}

#[test]
fn the_time_left_is_within_a_factor_of_one_and_a_half() {
    for (name, spec) in [
        ("default", default_study()),
        ("undeclared", undeclared(default_study())),
        ("restarts", program(default_study(), false)),
        ("none", with_policy(PolicyKind::None, 40)),
        ("halving", with_policy(HALVING, 40)),
        ("halving, 400 trials", with_policy(HALVING, 400)),
    ] {
        assert!(measure(name, &spec).0 >= 9, "{name}");
    }
    // Most of its time goes to starting trials, and their number varies twofold between studies.
    let (studies, share) = measure("plain script", &plain_script(default_study()));
    assert!(studies >= 8 && share >= 0.9);
}

/// With few trials that train to their end, one more or less doubles the rest.
#[test]
fn an_uncertain_time_left_has_a_range() {
    for trials in [40, 400] {
        let mut auto = of_trials(spec(trials, EPOCHS, Inputs::Named { lag: 11 }));
        (auto.search.sampler, auto.search.models_curves) = (SamplerKind::Random, None);
        auto.search.adapt(LagRule::Fixed);
        for (name, spec) in [
            ("auto", with_rules(auto)),
            ("median", with_policy(MEDIAN, trials)),
            ("asha", with_policy(PolicyKind::Asha { min_epochs: 1, eta: 3 }, trials)),
            ("median, plain script", plain_script(with_policy(MEDIAN, trials))),
            ("halving with restarts", program(with_policy(HALVING, trials), false)),
        ] {
            assert!(measure(&format!("{name}, {trials} trials"), &spec).1 >= 0.8, "{name}");
        }
    }
}

#[test]
fn pruned_trials_do_not_show_how_long_a_training_is() {
    let spec = plain_script(with_policy(HALVING, 30));
    let (_, entries) = journal(spec, 2, EPOCHS, |config: &_, epoch| bowl(config) + 1.0 / epoch);
    let mut study = Study::replay(&entries[..1]).unwrap();
    for entry in &entries[1..] {
        study.apply(entry).unwrap();
        let (done, total) = study.progress_units();
        if study.trials.iter().all(|trial| trial.results.len() < EPOCHS as usize) {
            assert!(done < 0.9 * total, "{done} of {total}");
            assert_eq!(study.estimate_time_left(Baseline::default()), None);
        }
    }
}
