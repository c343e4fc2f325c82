//! Evaluates trees whose categorical splits have many levels. `hessboost` searches a split's levels one by
//! one for each row; bit sets give the same margins in a time that does not depend on their number.

use hessboost::data::DMatrix;
use hessboost::model::BoostedModel;
use hessboost::tree::RegTree;

/// Up to this many levels in a split, the search is as fast.
const LEVELS_MAX: usize = 64;

/// The margins after the rounds from `round` on. `None` if no split is wide.
pub(super) fn margins(
    model: &BoostedModel,
    round: usize,
    features: &DMatrix,
    before: Option<&[f32]>,
) -> Option<Vec<f32>> {
    let first = round * model.trees_per_iteration();
    let is_wide = |tree: &RegTree| {
        (0..tree.num_nodes()).any(|node| tree.split_categories(node).len() > LEVELS_MAX)
    };
    model.trees()[first..].iter().any(is_wide).then_some(())?;
    let mut margins =
        before.map_or_else(|| model.base_scores().repeat(features.n_rows()), <[f32]>::to_vec);
    let trees = model.trees().iter().zip(model.tree_weights()).zip(model.tree_outputs());
    for ((tree, weight), outputs) in trees.skip(first) {
        let sets: Vec<Vec<u64>> =
            (0..tree.num_nodes()).map(|node| bit_set(tree.split_categories(node))).collect();
        for (row, margins) in margins.chunks_exact_mut(model.n_outputs()).enumerate() {
            margins[outputs.start] += weight * leaf_value(tree, &sets, features, row);
        }
    }
    Some(margins)
}

fn bit_set(levels: &[u32]) -> Vec<u64> {
    let mut words = vec![0; levels.iter().max().map_or(0, |last| *last as usize / 64 + 1)];
    levels.iter().for_each(|level| words[*level as usize / 64] |= 1 << (level % 64));
    words
}

fn leaf_value(tree: &RegTree, sets: &[Vec<u64>], features: &DMatrix, row: usize) -> f32 {
    let mut at = 0;
    loop {
        let node = tree.node(at);
        if node.is_leaf() {
            return node.leaf_value;
        }
        let goes_left = match features.get(row, node.split_feature as usize) {
            None => node.default_left,
            Some(level) if node.is_categorical => {
                let level = level as usize;
                sets[at].get(level / 64).is_some_and(|word| word >> (level % 64) & 1 == 1)
            }
            Some(value) => value < node.split_cond,
        };
        at = if goes_left { node.left } else { node.right } as usize;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hessboost::config::TrainingParams;
    use hessboost::data::FeatureType;
    use hessboost::objective::{Multiclass, Objective, RegLoss};
    use hessboost::training::Trainer;

    #[test]
    fn margins_have_the_bits_of_the_library() {
        let cells = (0..3000_u32).flat_map(|row| [(row * 7 % 400) as f32, (row % 13) as f32]);
        let labels: Vec<f32> =
            (0..3000_u32).map(|row| ((row * 7 % 400 + row % 13 / 9) % 3) as f32).collect();
        let features = DMatrix::from_dense_vec(cells.collect(), 3000, 2).unwrap();
        let features = features
            .with_feature_types(&[FeatureType::Categorical, FeatureType::Numerical])
            .unwrap();
        let labelled = features.clone().with_labels(&labels).unwrap();
        let objectives = [
            Objective::SquaredError(RegLoss::default()),
            Objective::Softprob(Multiclass::new(3).unwrap()),
        ];
        for objective in objectives {
            let params = TrainingParams::builder().objective(objective).build().unwrap();
            let model = Trainer::new(&params, &labelled, 4).train().unwrap().model;
            let all = model.predict_margin(&features, 0..).unwrap().into_vec();
            assert_eq!(margins(&model, 0, &features, None).unwrap(), all);
            let based = features.clone().with_base_margin(&all).unwrap();
            let later = model.predict_margin(&based, 1..).unwrap().into_vec();
            assert_eq!(margins(&model, 1, &features, Some(&all)).unwrap(), later);
        }
    }
}
