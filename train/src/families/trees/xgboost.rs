//! Adapts an exported model for XGBoost. It expects the two children of a node to be adjacent, the
//! left one first, and reads out of bounds if they are not.

use crate::checkpoint::CheckpointError;
use serde_json::{Map, Value};

/// The per-node arrays of a tree.
const NODE_ARRAYS: [&str; 10] = [
    "base_weights",
    "default_left",
    "left_children",
    "loss_changes",
    "parents",
    "right_children",
    "split_conditions",
    "split_indices",
    "split_type",
    "sum_hessian",
];

/// The same model with its nodes in that order, and with an intercept that every version reads.
pub(super) fn make_compatible(model: Vec<u8>) -> Result<Vec<u8>, CheckpointError> {
    let malformed = |what: &str| CheckpointError::Unwritable(format!("trees for XGBoost: {what}"));
    let mut model: Value =
        serde_json::from_slice(&model).map_err(|error| malformed(&error.to_string()))?;
    let trees = model.pointer_mut("/learner/gradient_booster/model/trees");
    let trees =
        trees.and_then(Value::as_array_mut).ok_or_else(|| malformed("the model has no trees"))?;
    for tree in trees {
        let tree = tree.as_object_mut();
        tree.and_then(reorder_nodes).ok_or_else(|| malformed("a tree is malformed"))?;
    }
    scalar_intercept(&mut model["learner"])
        .ok_or_else(|| malformed("no intercept for each output"))?;
    Ok(model.to_string().into_bytes())
}

/// XGBoost up to 3.0 silently takes 0.5 for a `base_score` that is a vector. The intercepts of
/// several classes, which are margins, move into the leaves of each class's first tree.
fn scalar_intercept(learner: &mut Value) -> Option<()> {
    let stored = learner.pointer_mut("/learner_model_param/base_score")?;
    let vector = stored.as_str()?.trim_matches(['[', ']']).to_owned();
    if !vector.contains(',') {
        *stored = vector.into();
        return Some(());
    }
    *stored = "0E0".into();
    let model = learner.pointer_mut("/gradient_booster/model")?;
    for (class, intercept) in vector.split(',').enumerate() {
        let intercept: f64 = intercept.trim().parse().ok()?;
        let first =
            model["tree_info"].as_array()?.iter().position(|tree_class| *tree_class == class)?;
        let tree = model["trees"].get_mut(first)?;
        let children = tree["left_children"].as_array()?.clone();
        for (node, _) in children.iter().enumerate().filter(|(_, child)| **child == -1) {
            for name in ["split_conditions", "base_weights"] {
                let value = tree[name].get_mut(node)?;
                *value = (value.as_f64()? + intercept).into();
            }
        }
    }
    Some(())
}

fn reorder_nodes(tree: &mut Map<String, Value>) -> Option<()> {
    let numbers = |tree: &Map<String, Value>, name: &str| -> Option<Vec<i64>> {
        tree.get(name)?.as_array()?.iter().map(Value::as_i64).collect()
    };
    let [left, right] = ["left_children", "right_children"].map(|name| numbers(tree, name));
    let left = left?;
    let right = right?;
    // The old node indices, in breadth-first order.
    let mut nodes = vec![0_usize];
    let mut at = 0;
    while let Some(node) = nodes.get(at).copied() {
        let children = [*left.get(node)?, *right.get(node)?].map(usize::try_from);
        if let [Ok(first), Ok(second)] = children {
            nodes.extend([first, second]);
        }
        at += 1;
        if nodes.len() > left.len() {
            return None;
        }
    }
    let mut new = vec![-1; left.len()];
    for (node, at) in nodes.iter().zip(0..) {
        new[*node] = at;
    }
    let renumbered = |value: &Value| {
        let node = value.as_i64().and_then(|node| usize::try_from(node).ok());
        // The root's parent and a leaf's children are not node indices, and stay as they are.
        node.and_then(|node| new.get(node)).map_or_else(|| value.clone(), |at| (*at).into())
    };
    for name in NODE_ARRAYS {
        let old = tree.get(name)?.as_array()?;
        let ordered: Option<Vec<Value>> =
            nodes.iter().map(|node| old.get(*node).cloned()).collect();
        let ordered = ordered?;
        let is_link = matches!(name, "left_children" | "right_children" | "parents");
        let ordered = if is_link { ordered.iter().map(renumbered).collect() } else { ordered };
        tree.insert(name.to_owned(), Value::Array(ordered));
    }
    // Renumber the categorical splits too.
    let [split_nodes, starts, sizes] =
        ["categories_nodes", "categories_segments", "categories_sizes"]
            .map(|name| numbers(tree, name));
    let split_nodes = split_nodes?;
    let starts = starts?;
    let sizes = sizes?;
    let mut splits: Vec<(i64, i64, i64)> = Vec::new();
    for ((node, start), size) in split_nodes.iter().zip(&starts).zip(&sizes) {
        splits.push((*new.get(usize::try_from(*node).ok()?)?, *start, *size));
    }
    splits.sort_unstable();
    let columns: [Vec<Value>; 3] = [
        splits.iter().map(|split| split.0.into()).collect(),
        splits.iter().map(|split| split.1.into()).collect(),
        splits.iter().map(|split| split.2.into()).collect(),
    ];
    let names = ["categories_nodes", "categories_segments", "categories_sizes"];
    for (name, column) in names.into_iter().zip(columns) {
        tree.insert(name.to_owned(), Value::Array(column));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Trees;
    use crate::family::{Family, Unit};
    use crate::{Device, Progress, synthetic};
    use wallaby_core::parameter::complete;
    use wallaby_core::seed::Seed;

    #[test]
    fn intercept_is_a_scalar_and_predictions_are_unchanged() {
        use hessboost::model::{BoostedModel, Iterations, ModelFormat};
        for (problem, all_rows) in super::super::tests::tasks() {
            let device = Device::cpu();
            let progress = Progress::default();
            let config = complete(&Trees.parameters(), &Default::default());
            let unit = Unit::first(&config, &problem, Seed::of_study(1), &device, &progress);
            let state = Trees.train(&unit, &all_rows).unwrap().state;
            let state =
                Trees.train(&Unit { state: Some(&state), ..unit }, &all_rows).unwrap().state;
            let json = super::super::for_xgboost(&state).unwrap().unwrap();
            let mut model: Value = serde_json::from_slice(&json).unwrap();
            let intercept = &mut model["learner"]["learner_model_param"]["base_score"];
            // hessboost reads only vectors.
            *intercept =
                format!("[{}]", intercept.as_str().unwrap().parse::<f32>().unwrap()).into();
            let json = model.to_string().into_bytes();
            let rows =
                super::super::rows::features(&all_rows, &problem.inputs, &[]).unwrap().matrix;
            let exported = BoostedModel::decode(&json, ModelFormat::XgboostJson).unwrap();
            assert_eq!(exported.num_boost_rounds(), 40);
            let margins = exported.predict_margin(&rows, Iterations::Best).unwrap().into_vec();
            let theirs = super::super::scores(&margins, &problem);
            let ours =
                super::super::raw_scores(&Unit { state: Some(&state), ..unit }, &all_rows).unwrap();
            assert!(ours.iter().zip(&theirs).all(|(a, b)| (a - b).abs() < 1e-5));
        }
    }

    #[test]
    fn children_are_adjacent_and_categorical_splits_are_sorted() {
        let (problem, all_rows) = synthetic::categories(1, 300, 1);
        let device = Device::cpu();
        let progress = Progress::default();
        let config = complete(&Trees.parameters(), &Default::default());
        let unit = Unit::first(&config, &problem, Seed::of_study(1), &device, &progress);
        let state = Trees.train(&unit, &all_rows).unwrap().state;
        let model = super::super::for_xgboost(&state).unwrap().unwrap();
        let model: Value = serde_json::from_slice(&model).unwrap();
        let trees = model["learner"]["gradient_booster"]["model"]["trees"].as_array().unwrap();
        let mut by_category = 0;
        for tree in trees {
            let nodes = |name: &str| tree[name].as_array().unwrap().clone();
            for (left, right) in nodes("left_children").iter().zip(nodes("right_children")) {
                let left = left.as_i64().unwrap();
                let right = right.as_i64().unwrap();
                assert!(left == -1 && right == -1 || right == left + 1, "{left} {right}");
            }
            let categorical_nodes: Vec<i64> =
                nodes("categories_nodes").iter().map(|node| node.as_i64().unwrap()).collect();
            assert!(categorical_nodes.is_sorted());
            for node in &categorical_nodes {
                assert_eq!(nodes("split_type")[*node as usize], 1);
            }
            by_category += categorical_nodes.len();
        }
        assert!(by_category > 0);
    }
}
