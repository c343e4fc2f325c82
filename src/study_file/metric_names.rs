//! What the name of a metric says about it. Besides Wallaby's own names, these are those of scikit-learn's
//! metrics and scorers.

use wallaby_core::spec::Direction::{self, Maximize, Minimize};

const SPLITS: [&str; 9] =
    ["val_", "valid_", "validation_", "eval_", "test_", "dev_", "train_", "training_", "cv_"];

/// How a score is averaged over classes.
const AVERAGES: [&str; 7] = ["_score", "_macro", "_micro", "_weighted", "_samples", "_ovr", "_ovo"];

/// Maximised, and never negative.
const SHARES: &str = "acc accuracy auc average_precision balanced_accuracy completeness f1 fbeta \
    fowlkes_mallows homogeneity jaccard mutual_info ndcg normalized_mutual_info positive_likelihood_ratio \
    precision rand recall roc_auc top5_accuracy top_k_accuracy v_measure";

/// Maximised.
const SCORES: &str = "adjusted_mutual_info adjusted_rand calinski_harabasz cohen_kappa d2_absolute_error \
    d2_brier d2_log_loss d2_pinball d2_tweedie explained_variance matthews_corrcoef r2 silhouette";

/// Minimised, and never negative.
const ERRORS: &str = "brier davies_bouldin hamming_loss hinge_loss log_loss mae mape max_error \
    mean_absolute_error mean_absolute_percentage_error mean_gamma_deviance mean_pinball_loss \
    mean_poisson_deviance mean_squared_error mean_squared_log_error mean_tweedie_deviance \
    median_absolute_error mse msle negative_likelihood_ratio rmse rmsle root_mean_squared_error \
    root_mean_squared_log_error zero_one_loss";

/// scikit-learn's names for the metrics of built-in models.
const BUILT_IN: [(&str, &str); 13] = [
    ("accuracy_score", "accuracy"),
    ("average_precision_score", "average_precision"),
    ("balanced_accuracy_score", "balanced_accuracy"),
    ("f1_score", "f1"),
    ("mean_absolute_error", "mae"),
    ("mean_absolute_percentage_error", "mape"),
    ("mean_squared_error", "loss"),
    ("precision_score", "precision"),
    ("r2_score", "r2"),
    ("recall_score", "recall"),
    ("roc_auc", "auc"),
    ("roc_auc_score", "auc"),
    ("root_mean_squared_error", "rmse"),
];

fn without_average(name: &str) -> &str {
    AVERAGES.iter().find_map(|it| name.strip_suffix(it)).map_or(name, without_average)
}

/// A metric's direction, and the sign of its values, or 0 if they may have either.
fn meaning(metric: &str) -> Option<(Direction, f64)> {
    let metric = metric.to_lowercase().replace([' ', '/', '-'], "_");
    let name = SPLITS.iter().find_map(|it| metric.strip_prefix(it)).unwrap_or(&metric);
    if let Some((direction, sign)) = name.strip_prefix("neg_").and_then(meaning) {
        return Some((if direction == Minimize { Maximize } else { Minimize }, -sign));
    }
    let name = without_average(name);
    let lists = [(SHARES, Maximize, 1.0), (SCORES, Maximize, 0.0), (ERRORS, Minimize, 1.0)];
    let listed = lists.into_iter().find(|(names, ..)| names.split(' ').any(|it| it == name));
    let is_loss = metric.ends_with("loss") && !name.contains("neg");
    listed.map(|(_, direction, sign)| (direction, sign)).or(is_loss.then_some((Minimize, 0.0)))
}

/// A metric's usual direction, if its name is known. Ignores prefixes such as `val_`.
pub(crate) fn usual_direction(metric: &str) -> Option<Direction> {
    meaning(metric).map(|(direction, _)| direction)
}

/// Whether a metric of this name cannot have the sign of this value.
pub(crate) fn rules_out(metric: &str, value: f64) -> bool {
    meaning(metric).is_some_and(|(_, sign)| sign * value < 0.0)
}

pub(super) fn built_in_name(name: &str) -> Option<&'static str> {
    BUILT_IN.into_iter().find(|(theirs, _)| *theirs == name).map(|(_, ours)| ours)
}

/// For a scorer whose sign or average no built-in metric has: its name without them, and how that differs.
pub(super) fn unsigned_and_unaveraged(scorer: &str) -> Option<(&str, &'static str)> {
    match scorer.strip_prefix("neg_") {
        Some(name) => Some((name, "built-in models report an error as it is, and minimise it")),
        None => Some(without_average(scorer)).filter(|name| *name != scorer).map(|name| {
            (
                name,
                "built-in models score the positive class, or the macro average of more than two",
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_give_the_direction() {
        for name in
            "roc_auc_ovr_weighted f1_macro r2_score neg_log_loss neg_brier_score Val/Acc".split(' ')
        {
            assert_eq!(usual_direction(name), Some(Maximize), "{name}");
        }
        for name in
            "mean_squared_error test_rmse eval_loss brier_score_loss neg_accuracy".split(' ')
        {
            assert_eq!(usual_direction(name), Some(Minimize), "{name}");
        }
        assert_eq!(["score", "value", "negative_loss"].map(usual_direction), [None; 3]);
        for metric in &wallaby_data::METRICS {
            assert_eq!(usual_direction(metric.name) == Some(Maximize), metric.more_is_better);
        }
    }

    #[test]
    fn names_rule_out_a_sign() {
        assert!(rules_out("mse", -1.0) && rules_out("neg_mse", 1.0) && rules_out("accuracy", -0.9));
        assert!(!rules_out("mse", 0.0) && !rules_out("loss", -1.0) && !rules_out("r2", -1.0));
    }
}
