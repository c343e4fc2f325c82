//! Exports an ensemble in XGBoost's JSON format. `hessboost` supplies the header. Its own trees do not suit XGBoost,
//! which expects a node's children to be adjacent, the left one first, and reads out of bounds if they are not.

use super::ensemble::Segment;
use crate::checkpoint::CheckpointError;
use hessboost::model::ModelFormat;
use hessboost::tree::RegTree;
use serde::Serialize;
use serde_json::{Value, json};

/// One model of the trees of all segments, with the objective and the intercept of the first.
pub(super) fn export(segments: &[Segment<'_>]) -> Result<Vec<u8>, CheckpointError> {
    let first = segments.first().ok_or(CheckpointError::Corrupt)?.decode()?;
    let header = first.encode(ModelFormat::XgboostJson).map_err(unwritable)?;
    let mut header: Value = serde_json::from_slice(&header).map_err(unwritable)?;
    let intercepts = take_intercepts(&mut header).ok_or_else(|| unwritable("no intercept"))?;
    let (mut trees, mut classes) = (Vec::new(), Vec::new());
    for segment in segments {
        let model = segment.decode()?;
        for (tree, output) in model.trees().iter().zip(model.tree_outputs()) {
            // The first round has one tree for each class.
            let id = classes.len();
            let intercept = intercepts.get(id).copied().unwrap_or(0.0);
            trees.extend((id > 0).then_some(b','));
            let tree = Tree::new(id, tree, model.n_features(), intercept);
            serde_json::to_writer(&mut trees, &tree).map_err(unwritable)?;
            classes.push(output.start);
        }
    }
    let rounds: Vec<usize> = (0..=classes.len()).step_by(first.trees_per_iteration()).collect();
    let model = &mut header["learner"]["gradient_booster"]["model"];
    model["gbtree_model_param"]["num_trees"] = classes.len().to_string().into();
    model["iteration_indptr"] = rounds.into();
    model["tree_info"] = classes.into();
    model["trees"] = json!([]);
    let header = header.to_string();
    let key = r#""trees":["#;
    let (before, after) = header.split_once(key).ok_or_else(|| unwritable("no trees"))?;
    Ok([before.as_bytes(), key.as_bytes(), &trees, after.as_bytes()].concat())
}

fn unwritable(error: impl std::fmt::Display) -> CheckpointError {
    CheckpointError::Unwritable(format!("trees for XGBoost: {error}"))
}

/// XGBoost up to 3.0 silently takes 0.5 for a `base_score` that is a vector. So this leaves a scalar, and returns
/// the intercepts of several classes, which are margins.
fn take_intercepts(header: &mut Value) -> Option<Vec<f64>> {
    let stored = header.pointer_mut("/learner/learner_model_param/base_score")?;
    let vector = stored.as_str()?.trim_matches(['[', ']']).to_owned();
    if !vector.contains(',') {
        *stored = vector.into();
        return Some(Vec::new());
    }
    *stored = "0E0".into();
    vector.split(',').map(|intercept| intercept.trim().parse().ok()).collect()
}

/// A tree in XGBoost's schema, with its nodes in breadth-first order.
#[derive(Default, Serialize)]
struct Tree {
    base_weights: Vec<f32>,
    categories: Vec<u32>,
    categories_nodes: Vec<usize>,
    categories_segments: Vec<usize>,
    categories_sizes: Vec<usize>,
    default_left: Vec<u8>,
    id: usize,
    left_children: Vec<i32>,
    loss_changes: Vec<f32>,
    parents: Vec<i32>,
    right_children: Vec<i32>,
    split_conditions: Vec<f32>,
    split_indices: Vec<u32>,
    split_type: Vec<u8>,
    sum_hessian: Vec<f32>,
    tree_param: Value,
}

impl Tree {
    /// `intercept` is added to each leaf.
    fn new(id: usize, source: &RegTree, features: usize, intercept: f64) -> Self {
        let mut tree = Self { id, parents: vec![i32::MAX], ..Self::default() };
        let mut order = vec![0];
        let mut at = 0;
        while let Some(&old) = order.get(at) {
            let node = source.node(old);
            let is_categorical = node.is_categorical && !node.is_leaf();
            tree.sum_hessian.push(node.sum_hess);
            tree.split_type.push(is_categorical.into());
            if node.is_leaf() {
                let value = (f64::from(node.leaf_value) + intercept) as f32;
                tree.push_node([-1, -1], 0, [value, value, 0.0], true);
            } else {
                let left = order.len() as i32;
                let values = [node.split_cond, 0.0, node.split_gain];
                // XGBoost sends the listed categories to the right.
                let default_left = node.default_left != is_categorical;
                tree.push_node([left, left + 1], node.split_feature, values, default_left);
                let children =
                    if is_categorical { [node.right, node.left] } else { [node.left, node.right] };
                order.extend(children.map(|child| child as usize));
                tree.parents.extend([at as i32; 2]);
            }
            if is_categorical {
                let levels = source.split_categories(old);
                tree.categories_nodes.push(at);
                tree.categories_segments.push(tree.categories.len());
                tree.categories_sizes.push(levels.len());
                tree.categories.extend(levels);
            }
            at += 1;
        }
        tree.tree_param = json!({
            "num_deleted": "0",
            "num_feature": features.to_string(),
            "num_nodes": at.to_string(),
            "size_leaf_vector": "0",
        });
        tree
    }

    fn push_node(
        &mut self,
        [left, right]: [i32; 2],
        feature: u32,
        [condition, weight, gain]: [f32; 3],
        default_left: bool,
    ) {
        self.left_children.push(left);
        self.right_children.push(right);
        self.split_indices.push(feature);
        self.split_conditions.push(condition);
        self.base_weights.push(weight);
        self.loss_changes.push(gain);
        self.default_left.push(default_left.into());
    }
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
