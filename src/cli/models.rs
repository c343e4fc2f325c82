//! `wallaby models [FAMILY]`.

use super::{CommandResult, show};
use crate::api::responses::Parameter;
use crate::error::Code;
use crate::format::json;
use crate::format::table::aligned;
use crate::service::Service;
use clap::Args;
use wallaby_train::Registry;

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

pub(super) fn models(args: &ModelsArgs, registry: &Registry) -> CommandResult {
    let models = Service::new(None, None, registry).models(args.family.as_deref())?;
    let parameter = |info: Parameter| vec![info.name, info.default, info.searched, info.meaning];
    let head = ["parameter", "default", "searched", "meaning"].map(str::to_owned).to_vec();
    let rows: Vec<_> = match args.family {
        _ if args.json => {
            show(&json::text(models));
            return Ok(Code::Done);
        }
        Some(_) => [head]
            .into_iter()
            .chain(models.into_iter().flat_map(|model| model.parameters).map(parameter))
            .collect(),
        None => models.into_iter().map(|model| vec![model.family, model.about]).collect(),
    };
    show(&aligned(&rows));
    Ok(Code::Done)
}
