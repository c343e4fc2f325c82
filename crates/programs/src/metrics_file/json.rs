//! Rows in JSON: an object, a list of objects, or an object with such a list or with a list for each
//! metric. Nested names are joined by dots.

use super::rows::{Record, Rows};
use serde_json::{Deserializer, Value as Json};

/// With `has_lists`, lists are series of rows.
pub(super) fn read(text: &str, has_lists: bool, rows: &mut Rows) -> Result<(), String> {
    for value in Deserializer::from_str(&quote_non_finite(text)).into_iter::<Json>() {
        let value = value.map_err(|error| error.to_string())?;
        let records = if has_lists {
            series(&value, rows.objective())?
        } else {
            vec![record(&fields(&value))]
        };
        records.into_iter().try_for_each(|record| rows.add(record))?;
    }
    Ok(())
}

type Fields<'a> = Vec<(String, &'a Json)>;

fn fields(value: &Json) -> Fields<'_> {
    let Json::Object(object) = value else { return vec![(String::new(), value)] };
    let mut all = Vec::new();
    for (name, inner) in object {
        let join =
            |rest: String| if rest.is_empty() { name.clone() } else { format!("{name}.{rest}") };
        all.extend(fields(inner).into_iter().map(|(rest, leaf)| (join(rest), leaf)));
    }
    all
}

fn record(fields: &Fields<'_>) -> Record {
    let mut record = Record::default();
    for (name, value) in fields {
        record.add_cell(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    }
    record
}

fn series(value: &Json, objective: &str) -> Result<Vec<Record>, String> {
    let top = fields(value);
    let lists = || top.iter().filter_map(|(name, value)| Some((name, value.as_array()?)));
    let length = lists()
        .find(|(name, _)| *name == objective)
        .or(lists().find(|(_, list)| list.first().is_some_and(Json::is_number)))
        .map_or(0, |(_, list)| list.len());
    let columns = || lists().filter(|(_, list)| list.len() == length);
    let mut candidates: Vec<Vec<Fields<'_>>> = vec![
        vec![top.iter().filter(|(_, value)| !value.is_array()).cloned().collect()],
        (0..length)
            .map(|at| columns().map(|(name, list)| (name.clone(), &list[at])).collect())
            .collect(),
    ];
    candidates.extend(
        lists().map(|(_, list)| list.iter().filter(|it| it.is_object()).map(fields).collect()),
    );
    let has_objective =
        |rows: &Vec<Fields<'_>>| rows.iter().flatten().any(|(name, _)| name == objective);
    match candidates.iter().filter(|rows| has_objective(rows)).count() {
        // Their names go into the error.
        0 => {}
        1 => candidates.retain(has_objective),
        _ => {
            return Err(format!(
                "{objective} is in several places, expected one value or one list"
            ));
        }
    }
    Ok(candidates.iter().flatten().map(record).collect())
}

/// Python writes `NaN` and `Infinity`, which are not JSON.
fn quote_non_finite(mut rest: &str) -> String {
    let mut text = String::with_capacity(rest.len());
    let (mut is_quoted, mut is_escaped) = (false, false);
    while let Some(next) = rest.chars().next() {
        if !is_quoted
            && let Some(word) =
                ["NaN", "Infinity", "-Infinity"].into_iter().find(|word| rest.starts_with(word))
        {
            text.extend(["\"", word, "\""]);
            rest = &rest[word.len()..];
            continue;
        }
        is_quoted ^= next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        text.push(next);
        rest = &rest[next.len_utf8()..];
    }
    text
}
