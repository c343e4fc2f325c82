//! The estimate of the time left, in virtual time. Trials differ fourfold in speed.

use super::promotion::{bowl, journal, noise, of_trials, program, spec, undeclared, with_rules};
use wallaby_core::search::LagRule;
use wallaby_core::spec::{Inputs, PolicyKind, SamplerKind, Spec};
use wallaby_core::study::Study;

const EPOCHS: u32 = 27;

fn default_study() -> Spec {
    spec(20, EPOCHS, Inputs::Named { lag: 11 })
}

fn with_policy(policy: PolicyKind) -> Spec {
    let mut spec = of_trials(spec(40, EPOCHS, Inputs::Arrived));
    (spec.search.policy, spec.search.sampler) = (policy, SamplerKind::Random);
    (spec.search.promotion, spec.search.models_curves) = (None, None);
    spec.search.adapt(LagRule::Fixed);
    with_rules(spec)
}

/// The estimate over the truth at each tenth of the study's time up to the eighth, where it is shown.
fn ratios(spec: Spec, slots: u32) -> Vec<f64> {
    let loss = |config: &_, epoch: f64| bowl(config) + 1.0 / epoch + 0.02 * noise(config, epoch);
    let (_, entries) = journal(spec, slots, EPOCHS, loss);
    let total = Study::replay(&entries).unwrap().active_millis as f64;
    let mut study = Study::replay(&entries[..1]).unwrap();
    let (mut ratios, mut tenth) = (Vec::new(), 1.0);
    for entry in &entries[1..] {
        study.apply(entry).unwrap();
        let elapsed = study.active_millis as f64;
        if tenth <= 8.0 && elapsed >= total * tenth / 10.0 {
            tenth += 1.0;
            ratios.extend(study.seconds_left((0.0, 0)).map(|it| 1000.0 * it / (total - elapsed)));
        }
    }
    assert!(ratios.len() >= 5, "it is shown too late");
    assert_eq!(study.seconds_left((0.0, 0)), Some(0.0));
    ratios
}

#[test]
#[allow(clippy::print_stdout, reason = "the benchmarks quote these figures")]
fn the_time_left_is_within_a_factor_of_one_and_a_half() {
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 27 };
    let studies = [
        ("default", default_study()),
        ("undeclared", undeclared(default_study())),
        ("restarts", program(default_study(), false)),
        ("none", with_policy(PolicyKind::None)),
        ("median", with_policy(PolicyKind::Median { grace_epochs: 3, min_trials: 3 })),
        ("asha", with_policy(PolicyKind::Asha { min_epochs: 1, eta: 3 })),
        ("halving", with_policy(halving)),
    ];
    for (name, spec) in studies {
        let runs =
            (0..10).map(|seed| ratios(Spec { seed, ..spec.clone() }, [1, 4][seed as usize % 2]));
        let runs: Vec<Vec<f64>> = runs.collect();
        let is_close = |ratio: &&f64| ratio.ln().abs() <= 1.5_f64.ln();
        let studies = runs.iter().filter(|run| run.iter().all(|it| is_close(&it))).count();
        let (close, all) = (runs.iter().flatten().filter(is_close).count(), runs.concat().len());
        println!("{name}: {close} of {all} estimates, and all of them in {studies} of 10 studies");
        // With few trials that train to their end, one more or less doubles the rest.
        let has_few_finalists = !spec.reinvests() && spec.search.policy != PolicyKind::None;
        let holds = if has_few_finalists { 2 * close > all } else { studies >= 9 };
        assert!(holds, "{name}");
    }
}

#[test]
fn auto_with_only_a_budget_of_trials_gives_no_estimate() {
    let spec = with_policy(PolicyKind::Auto { min_epochs: 1, cohort: 64 });
    let (_, entries) =
        journal(spec, 4, EPOCHS, |config: &_, epoch: f64| bowl(config) + 1.0 / epoch);
    let study = Study::replay(&entries[..entries.len() / 2]).unwrap();
    let (done, total) = study.progress_units();
    assert!(done > 0.1 * total && done < total, "{done} of {total}");
    assert_eq!(study.seconds_left((0.0, 0)), None);
}
