//! `wallaby bench search --study`: a study file's own search and budget, on learning curves.

use super::{Report, SearchArgs};
use crate::cli::bench::measure::{ReplaySummary, in_parallel};
use crate::cli::bench::tables::Tables;
use crate::error::Error;
use crate::study_file::policy_section::name_and_settings;
use crate::study_file::{StudyFile, sampler_name};
use std::path::Path;
use wallaby_core::replay::Curves;
use wallaby_core::spec::{Known, Spec};

/// A table, the study to run on it, and those of the earlier study that warm-starts it.
struct Task<'a> {
    curves: &'a Curves,
    spec: Spec,
    earlier: Option<(&'a Curves, Spec)>,
}

impl SearchArgs {
    pub(super) fn measure_study(
        &self,
        path: &Path,
        tables: &[(String, Curves)],
        report: &mut Report,
    ) -> Result<(), Error> {
        let text = std::fs::read_to_string(path).map_err(|error| Error::file(path, error))?;
        let spec = |curves: &Curves, overrides: &[String]| {
            let file = (text.as_str(), &*path.to_string_lossy());
            StudyFile::spec_for_curves(file, overrides, curves, self.restarts)
                .map_err(Error::StudyFile)
        };
        let mut overrides = self.set.clone();
        overrides.extend(self.wall_clock.map(|time| format!("budget.wall_clock={time}s")));
        overrides.extend(self.trials.map(|trials| format!("budget.trials={trials}")));
        let sources =
            self.known_from.as_ref().map(|it| Tables::read(it, |name| self.selects(name)));
        let sources = sources.transpose()?;
        let mut tasks = Vec::new();
        for (name, curves) in tables {
            let mut earlier = None;
            if let Some(sources) = &sources {
                let fits = |(other, it): &&(String, Curves)| {
                    other == name && it.settings_len() == curves.settings_len()
                };
                let missing = || {
                    Error::Usage(format!(
                        "--known-from: expected a table {name} with the same hyperparameters"
                    ))
                };
                let (_, source) = sources.curves.iter().find(fits).ok_or_else(missing)?;
                earlier = Some((source, spec(source, &[])?));
            }
            tasks.push(Task { curves, spec: spec(curves, &overrides)?, earlier });
        }
        let none =
            || Error::Usage("--study: expected learning curves among the --tables".to_owned());
        let search = &tasks.first().ok_or_else(none)?.spec.search;
        let studies: Vec<(&Task<'_>, u64)> =
            (0..self.seeds).flat_map(|_| &tasks).zip(0..).collect();
        let runs = in_parallel(&studies, |(task, seed)| {
            let mut spec = self.fitted(&task.spec, *seed);
            if let Some((curves, earlier)) = &task.earlier {
                let (_, _, study) =
                    curves.run(self.fitted(earlier, !seed), self.slots, self.unevenness);
                let known = study.trials.iter().filter_map(|trial| {
                    Some(Known { config: trial.config.clone(), values: vec![trial.best?.value] })
                });
                spec.set_known(vec![known.collect()]);
            }
            let (regret, replayed, _) = task.curves.run(spec, self.slots, self.unevenness);
            (regret, replayed)
        });
        self.print_heading(&format!("the budget of {}", path.display()), tasks.len(), report);
        let names = (name_and_settings(search.policy).0, sampler_name(search));
        self.add_row(names, &ReplaySummary::of(&runs), tasks.len(), report);
        Ok(())
    }

    fn fitted(&self, spec: &Spec, seed: u64) -> Spec {
        let mut spec = Spec { seed, ..spec.clone() };
        spec.search.fit_lag(self.slots);
        spec
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::spec::PolicyKind;

    #[test]
    fn a_study_file_keeps_its_search_and_takes_the_space_of_the_table() {
        let curves = Curves::new(vec![(vec![0.0, 1.0], vec![1.0; 30])]);
        let spec =
            |text: &str| StudyFile::spec_for_curves((text, "s.toml"), &[], &curves, false).unwrap();
        let default = spec("");
        assert!(default.reinvests() && !default.workload().keeps_slots());
        assert_eq!((default.search.space.len(), default.epochs()), (2, Some(30)));
        let script = spec("model.command = 'a {b}'\nsearch.space.b = [1, 2]");
        assert!(script.reinvests() && script.workload().keeps_slots() && script.epochs().is_none());
        let plain = spec("[budget]\ntrials = 7\n[data]\npath = 'a.csv'");
        assert_eq!((plain.search.policy, plain.trials_max()), (PolicyKind::None, 7));
    }
}
