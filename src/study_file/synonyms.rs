//! The names that other libraries use for our keys and values, for "did you mean".

/// Other libraries' names, and Wallaby's for them. An undotted name is a model parameter or a
/// value.
const SYNONYMS: &[(&str, &str)] = &[
    ("exclude drop drop_columns ignore ignore_columns", "data.leave_out"),
    ("label labels y target_column", "data.target"),
    ("sep separator", "data.delimiter"),
    ("na_values", "data.missing"),
    ("dtype dtypes types categorical cat_features", "data.kinds"),
    ("date_format parse_dates", "data.dates"),
    ("sheet_name", "data.sheet"),
    ("valid val val_size validation_split", "data.validation"),
    ("test_size", "data.test"),
    ("normalize normalise scaler", "data.scaling"),
    ("min_frequency", "data.rare"),
    ("pos_label", "data.positive"),
    ("seq_len sequence_length lookback", "data.window"),
    ("image_size resize", "data.size"),
    ("shards", "data.partitions"),
    ("random_state", "study.seed"),
    ("warm_start", "search.known"),
    ("points_to_evaluate initial_points", "search.first"),
    ("pruner scheduler", "search.policy"),
    ("search_alg algorithm", "search.sampler"),
    ("param_space search_space params parameters hyperparameters", "search.space"),
    ("early_stopping early_stopping_rounds", "search.patience"),
    ("max_concurrent_trials", "search.concurrency"),
    ("mode", "objective.direction"),
    ("scoring monitor", "objective.metric"),
    ("n_trials num_samples max_trials n_iter", "budget.trials"),
    ("max_epochs num_epochs n_epochs", "budget.epochs"),
    ("timeout time_budget time_budget_s", "budget.wall_clock"),
    ("n_jobs workers num_workers", "run.slots"),
    ("num_gpus gpu", "resources.gpus"),
    ("num_cpus cpu", "resources.cpus"),
    ("lr eta", "learning_rate shrinkage"),
    ("learning_rate", "shrinkage"),
    ("max_depth", "tree_depth"),
    ("n_estimators num_boost_round", "rounds"),
    ("subsample bagging_fraction", "row_share"),
    ("colsample_bytree feature_fraction", "column_share"),
    ("min_child_weight", "leaf_weight"),
    ("reg_lambda lambda l2", "leaf_penalty weight_decay"),
    ("hidden_layer_sizes hidden_sizes", "hidden"),
    ("hidden_size hidden_dim d_model", "units width"),
    ("num_layers n_layers", "layers depth"),
    ("num_heads nhead", "heads"),
    ("kernel_size", "kernel"),
    ("filters", "channels"),
    ("embedding_dim", "embedding"),
    ("scheduler lr_scheduler", "schedule"),
    ("gradient_clip_val max_grad_norm clipnorm", "clip"),
    ("ema ema_decay", "average"),
    ("flip horizontal_flip", "mirror"),
    ("bayes bayesian gaussian_process", "gp"),
    ("categorical", "category"),
    ("numeric float int", "number"),
    ("datetime timestamp", "date"),
    ("standard zscore", "deviation"),
    ("minmax", "range"),
    ("successive_halving", "halving"),
    ("xgboost lightgbm gbdt gbm", "trees"),
];

/// Wallaby's name for `name`: one of `known`, or else a key of another section.
pub(super) fn lookup<'a>(
    name: &str,
    known: impl Iterator<Item = &'a str> + Clone,
) -> Option<&'static str> {
    let name = name.to_lowercase().replace('-', "_");
    let entries =
        SYNONYMS.iter().filter(|(aliases, _)| aliases.split(' ').any(|alias| alias == name));
    let mut candidates = entries.flat_map(|(_, ours)| ours.split(' '));
    let mut keys = candidates.clone().filter_map(|candidate| candidate.rsplit('.').next());
    keys.find(|key| known.clone().any(|known_key| known_key == *key))
        .or_else(|| candidates.find(|candidate| candidate.contains('.')))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::study_file::SECTIONS;

    #[test]
    fn local_key_is_preferred_to_one_of_another_section() {
        assert_eq!(lookup("exclude", ["path", "leave_out"].into_iter()), Some("leave_out"));
        assert_eq!(lookup("lr", ["shrinkage"].into_iter()), Some("shrinkage"));
        assert_eq!(lookup("scheduler", ["schedule"].into_iter()), Some("schedule"));
        assert_eq!(lookup("scheduler", ["rounds"].into_iter()), Some("search.policy"));
        assert_eq!(lookup("max_depth", ["width"].into_iter()), None);
    }

    #[test]
    fn every_dotted_key_exists() {
        for (section, key) in SYNONYMS.iter().filter_map(|(_, ours)| ours.split_once('.')) {
            let (_, keys) = SECTIONS.iter().find(|(name, _)| *name == section).unwrap();
            assert!(keys.iter().any(|(name, _)| *name == key), "{section}.{key}");
        }
    }
}
