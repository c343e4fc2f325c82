//! Prior results that warm-start a study (`search.known`), from earlier runs or CSV tables.

use crate::error::Error;
use std::path::{Path, PathBuf};
use wallaby_core::space::{Domain, Space};
use wallaby_core::spec::{Known, Objective, Spec};
use wallaby_core::value::{Config, Value};
use wallaby_data::formula::unescape;
use wallaby_programs::{own_name, stored_name};

/// Optuna's tables have this before the name of each parameter.
const OPTUNA_PREFIX: &str = "params_";

/// Reads `search.known`: run folders, and tables whose columns are named after parameters (with or
/// without `config.`) and the study's metrics, or as Optuna's `trials_dataframe` names them. Skips rows that are excluded, lie outside the search space or have
/// no result, and also returns their number. The results come in one list for each path.
///
/// # Errors
/// A file is unreadable, or a table has no results or no parameters.
pub(crate) fn read(paths: &[String], spec: &Spec) -> Result<(Vec<Vec<Known>>, usize), Error> {
    let mut known = Vec::new();
    let mut skipped = 0;
    for path in paths.iter().map(Path::new) {
        let file = if path.is_dir() { path.join("trials.csv") } else { path.to_owned() };
        let (results, skipped_rows) = ResultsTable::open(file, spec)?.rows()?;
        if results.is_empty() {
            let why = "none of its rows has a result and values that the study searches";
            return Err(Error::Usage(format!("search.known: {}: {why}", path.display())));
        }
        known.push(results);
        skipped += skipped_rows;
    }
    Ok((known, skipped))
}

struct ResultsTable<'a> {
    path: PathBuf,
    reader: csv::Reader<std::fs::File>,
    space: &'a Space,
    /// The column of each parameter that the table has. In a dynamic space its domain is not known yet.
    parameters: Vec<(usize, String, Option<&'a Domain>)>,
    /// The column of a trial's state, and the only state whose results count.
    completed: Option<(usize, &'static str)>,
    /// The column that says whether the user has excluded a trial from a run's ranking.
    excluded: Option<usize>,
    /// The column of each objective.
    objectives: Vec<usize>,
}

impl<'a> ResultsTable<'a> {
    fn open(path: PathBuf, spec: &'a Spec) -> Result<Self, Error> {
        let unreadable =
            |source| Error::Usage(format!("search.known: {}", Error::file(&path, source)));
        let file = std::fs::File::open(&path).map_err(unreadable)?;
        let mut reader = csv::ReaderBuilder::new().flexible(true).from_reader(file);
        let invalid =
            |why: String| Error::Usage(format!("search.known: {}: {why}", path.display()));
        let header = reader.headers().map_err(|error| invalid(error.to_string()))?.clone();
        let column = |name: &str| header.iter().position(|column| unescape(column).trim() == name);
        if ["number", "params", "state"].into_iter().all(|name| column(name).is_some()) {
            let why = "expected one header row; export trials_dataframe() without multi_index";
            return Err(invalid(why.to_owned()));
        }
        let space = &spec.search.space;
        let prefixed = |prefix: &str| -> Vec<_> {
            let name = |(index, cell)| {
                Some((index, stored_name(unescape(cell).trim().strip_prefix(prefix)?), None))
            };
            header.iter().enumerate().filter_map(name).collect()
        };
        let is_optuna = column("rank").is_none() && !prefixed(OPTUNA_PREFIX).is_empty();
        let prefix = if is_optuna { OPTUNA_PREFIX } else { "config." };
        let declared = space.domains.iter().filter_map(|(name, domain)| {
            let index = column(&format!("{prefix}{}", own_name(name))).or_else(|| column(name))?;
            Some((index, name.clone(), Some(domain)))
        });
        let parameters: Vec<_> = match spec.dynamic() {
            None => declared.collect(),
            Some(_) if prefixed(prefix).is_empty() => prefixed(""),
            Some(_) => prefixed(prefix),
        };
        // A define-by-run trial that did not complete has only what it reported.
        let completed = match is_optuna {
            true => column("state").map(|index| (index, "COMPLETE")),
            false => spec.dynamic().and(column("end")).map(|index| (index, "completed")),
        };
        if parameters.is_empty() {
            let names: Vec<&str> = space.domains.keys().map(String::as_str).collect();
            let why = format!("expected a column for at least one of {}", names.join(", "));
            return Err(invalid(why));
        }
        let objective = |(index, goal): (usize, &Objective)| {
            let metric = &goal.metric;
            let unnamed =
                if spec.others.is_empty() { "value".to_owned() } else { format!("values_{index}") };
            let aliases = [format!("value_{metric}"), format!("values_{metric}"), unnamed];
            let alias = || aliases.iter().filter(|_| is_optuna).find_map(|name| column(name));
            column(metric)
                .or_else(alias)
                .ok_or_else(|| invalid(format!("expected a column named {metric}")))
        };
        let objectives = spec.objectives().enumerate().map(objective).collect::<Result<_, _>>()?;
        let excluded = column("rank").and(column("excluded"));
        Ok(Self { path, reader, space, parameters, completed, excluded, objectives })
    }

    fn rows(mut self) -> Result<(Vec<Known>, usize), Error> {
        let mut known = Vec::new();
        let mut total = 0;
        for row in self.reader.records() {
            total += 1;
            let invalid = |error: csv::Error| {
                Error::Usage(format!("search.known: {}: {error}", self.path.display()))
            };
            let row = row.map_err(invalid)?;
            let cell = |index: usize| row.get(index).unwrap_or_default().trim();
            if self.completed.is_some_and(|(index, state)| cell(index) != state)
                || self.excluded.is_some_and(|index| cell(index).eq_ignore_ascii_case("true"))
            {
                continue;
            }
            let value =
                |index: &usize| cell(*index).parse().ok().filter(|value: &f64| !value.is_nan());
            let Some(values) = self.objectives.iter().map(value).collect() else { continue };
            let filled = self.parameters.iter().filter(|(index, ..)| !cell(*index).is_empty());
            let config = filled.map(|(index, name, domain)| {
                let text = cell(*index);
                Some((
                    name.clone(),
                    domain.map_or_else(|| Some(untyped(text)), |it| read_value(it, text))?,
                ))
            });
            let Some(mut config) = config.collect::<Option<Config>>() else { continue };
            // Tables also list defaults for inactive conditional parameters.
            self.space.remove_inactive(&mut config);
            let is_in_space = |config: &Config| {
                let point = self.space.point_of(config);
                point.iter().filter(|coordinate| !coordinate.is_nan()).count() == config.len()
            };
            if self.space.is_empty() || is_in_space(&config) {
                known.push(Known { config, values });
            }
        }
        let skipped = total - known.len();
        Ok((known, skipped))
    }
}

/// Parses a cell without its domain. Python's spelling of booleans is understood.
fn untyped(cell: &str) -> Value {
    let number = cell.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Float);
    let flag = cell.to_lowercase().parse().ok().map(Value::Bool);
    let integer = cell.parse().ok().map(Value::Int);
    integer.or(number).or(flag).unwrap_or_else(|| Value::Text(unescape(cell).to_owned()))
}

/// Parses a cell as a value of `domain`.
fn read_value(domain: &Domain, cell: &str) -> Option<Value> {
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            let find =
                |text: &str| values.iter().find(|value| value.to_string().trim() == text.trim());
            let spelled = find(unescape(cell)).or_else(|| find(cell)).cloned();
            spelled.or_else(|| domain.nearest(&untyped(cell)))
        }
        // Other tools write integers as floats in columns with missing values.
        Domain::Int { .. } => Value::Float(cell.parse().ok()?).as_i64().map(Value::Int),
        Domain::Float { .. } => cell.parse().ok().map(Value::Float),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::space::Scale;

    fn spec() -> Spec {
        let rate = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        let kind = Domain::Choice(vec!["adam".into(), "sgd".into()]);
        Spec::new("s", Space::from([("kind", kind), ("rate", rate)]), 4, 1)
    }

    fn read_text(text: &str) -> Result<Vec<Known>, Error> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("known.csv");
        std::fs::write(&path, text).unwrap();
        Ok(read(&[path.to_string_lossy().into_owned()], &spec())?.0.concat())
    }

    #[test]
    fn excluded_trials_are_skipped() {
        let table =
            "rank,excluded,loss,config.rate,config.kind\n1,false,0.5,0.1,adam\n,true,0.0,0.2,sgd\n";
        let known = read_text(table).unwrap();
        assert_eq!((known.len(), &known[0].values), (1, &vec![0.5]));
    }

    #[test]
    fn rows_outside_the_space_are_skipped() {
        let table = "loss,config.rate,kind,other\n0.5,0.1,adam,1\n0.4,3,adam,1\n,0.2,adam,1\n0.3,0.9,rms,1\n";
        let known = read_text(table).unwrap();
        assert_eq!((known.len(), &known[0].values), (1, &vec![0.5]));
        assert_eq!(known[0].config["kind"], "adam".into());
    }

    #[test]
    fn the_completed_rows_of_an_optuna_table_are_read() {
        let table = ",number,value,params_kind,params_rate,state\n0,0,0.5,adam,0.1,COMPLETE\n\
                     1,1,0.1,sgd,0.2,PRUNED\n2,2,,sgd,0.3,FAIL\n";
        let config =
            Config::from([("kind".to_owned(), "adam".into()), ("rate".to_owned(), 0.1.into())]);
        assert_eq!(read_text(table).unwrap(), [Known { config, values: vec![0.5] }]);
    }

    #[test]
    fn unrelated_table_is_rejected() {
        let error = read_text("loss,width\n1,2\n").err().unwrap().to_string();
        assert!(error.contains("at least one of kind, rate"), "{error}");
        let error = read_text("number,loss,params,state\n,,rate,\n0,1,0.5,COMPLETE\n").unwrap_err();
        assert!(error.to_string().contains("without multi_index"), "{error}");
        let error = read_text("rate,accuracy\n1,2\n").err().unwrap().to_string();
        assert!(error.contains("a column named loss"), "{error}");
    }
}
