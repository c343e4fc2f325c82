//! `wallaby models [FAMILY]`.

use super::{Outcome, show};
use crate::description::domain_text;
use crate::error::{Code, Error};
use crate::study_file::nearest;
use crate::table::aligned;
use crate::{json, printed};
use clap::Args;
use std::sync::Arc;
use wallaby_core::parameter::Parameter;
use wallaby_train::{Family, Registry};

/// List the model families, or the hyperparameters of one
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby models
  wallaby models cnn

Select one with `[model] family = \"cnn\"` in a study file; `family = [\"linear\", \"mlp\"]` \
searches over both. Without [search.space], a study searches the hyperparameters that have a \
range here.")]
pub(super) struct ModelsArgs {
    /// The family, as in `model.family`
    #[arg(value_name = "FAMILY")]
    family: Option<String>,
    /// Print a JSON array of objects: family, about, parameters (name, default, searched, meaning)
    #[arg(long)]
    json: bool,
}

pub(super) fn models(args: &ModelsArgs, registry: &Registry) -> Outcome {
    let Some(name) = &args.family else {
        let rows = registry.families().map(|it| vec![it.name().to_owned(), it.about().to_owned()]);
        show(&match args.json {
            true => in_json(registry.families()),
            false => aligned(&rows.collect::<Vec<_>>()),
        });
        return Ok(Code::Done);
    };
    let Some(family) = registry.get(name) else {
        let names = registry.names();
        let hint = nearest(name, names.iter().copied());
        let hint = hint.map_or(String::new(), |near| format!("; did you mean {near:?}?"));
        let names = names.join(", ");
        return Err(Error::Usage(format!("{name:?}: expected one of {names}{hint}")));
    };
    if args.json {
        show(&in_json(std::iter::once(family)));
        return Ok(Code::Done);
    }
    let head = ["parameter", "default", "searched", "meaning"].map(str::to_owned);
    let parameters = family.parameters();
    let rows = std::iter::once(head).chain(parameters.iter().map(cells));
    show(&aligned(&rows.map(Vec::from).collect::<Vec<_>>()));
    Ok(Code::Done)
}

/// Name, default, range and meaning.
fn cells(parameter: &Parameter) -> [String; 4] {
    let searched = parameter.search.as_ref().map_or(String::new(), domain_text);
    let meaning = parameter.help.trim_end_matches('.').to_owned();
    [parameter.name.to_owned(), parameter.default.to_string(), searched, meaning]
}

fn in_json<'a>(families: impl Iterator<Item = &'a Arc<dyn Family>>) -> String {
    let parameter = |parameter: &Parameter| {
        let [name, default, searched, meaning] = cells(parameter);
        printed::Parameter { name, default, searched, meaning }
    };
    let family = |family: &Arc<dyn Family>| printed::Model {
        family: family.name().to_owned(),
        about: family.about().to_owned(),
        parameters: family.parameters().iter().map(parameter).collect(),
    };
    json::text(families.map(family).collect::<Vec<_>>())
}
