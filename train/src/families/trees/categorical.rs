//! Evaluates trees with categorical splits without branches: small ones by a [`Sweep`], and others by partitioning a
//! block of rows at each node. `hessboost` gives the same margins, but walks such trees row by row, and searches a
//! split's levels one by one.

use super::sweep::{ROWS, Sweep};
use crate::kernels::tiles::transpose;
use hessboost::model::BoostedModel;
use hessboost::tree::RegTree;

/// A block of this many feature values stays in the L2 cache.
const BLOCK_VALUES: usize = 1 << 15;
const BLOCK_ROWS_MIN: usize = 512;

/// The margins after the rounds from `round` on, for row-major `features`. `None` if no split is
/// categorical.
pub(super) fn margins(
    model: &BoostedModel,
    round: usize,
    features: &[f32],
    before: Option<&[f32]>,
) -> Option<Vec<f32>> {
    let first = round * model.trees_per_iteration();
    let trees = &model.trees()[first..];
    trees.iter().flat_map(RegTree::nodes).any(|node| node.is_categorical).then_some(())?;
    let width = model.n_features();
    let mut margins =
        before.map_or_else(|| model.base_scores().repeat(features.len() / width), <[f32]>::to_vec);
    match trees.iter().map(Sweep::new).collect::<Option<Vec<_>>>() {
        Some(sweeps) => add_by_sweeps(model, first, &sweeps, features, &mut margins),
        None => add_by_partitions(model, first, features, &mut margins),
    }
    Some(margins)
}

/// Adds the outputs of the trees from number `first` on.
fn add_by_sweeps(
    model: &BoostedModel,
    first: usize,
    sweeps: &[Sweep],
    features: &[f32],
    margins: &mut [f32],
) {
    let (width, outputs) = (model.n_features(), model.n_outputs());
    let trees =
        model.trees().iter().zip(model.tree_weights()).zip(model.tree_outputs()).skip(first);
    let values = |tree: &RegTree, weight: f32| {
        tree.nodes().iter().map(|node| weight * node.leaf_value).collect()
    };
    let leaves: Vec<(Vec<f32>, usize)> =
        trees.map(|((tree, weight), output)| (values(tree, weight), output.start)).collect();
    let mut columns = vec![[0.0; ROWS]; width];
    for (block, margins) in features.chunks(ROWS * width).zip(margins.chunks_mut(ROWS * outputs)) {
        transpose(block, width, [block.len() / width, width], columns.as_flattened_mut(), ROWS);
        for (sweep, (values, output)) in sweeps.iter().zip(&leaves) {
            for (margins, leaf) in margins.chunks_exact_mut(outputs).zip(sweep.leaves(&columns)) {
                margins[*output] += values[leaf as usize];
            }
        }
    }
}

/// As [`add_by_sweeps`], for any trees.
fn add_by_partitions(model: &BoostedModel, first: usize, features: &[f32], margins: &mut [f32]) {
    let sets_of = |tree: &RegTree| -> Vec<Vec<u64>> {
        (0..tree.num_nodes()).map(|node| bit_set(tree.split_categories(node))).collect()
    };
    let sets: Vec<_> = model.trees()[first..].iter().map(sets_of).collect();
    let (width, outputs) = (model.n_features(), model.n_outputs());
    let size = (BLOCK_VALUES / width).max(BLOCK_ROWS_MIN);
    for (block, margins) in features.chunks(size * width).zip(margins.chunks_mut(size * outputs)) {
        let mut rows: Vec<u32> = (0..(block.len() / width) as u32).collect();
        let mut spare = rows.clone();
        let trees = model.trees().iter().zip(model.tree_weights()).zip(model.tree_outputs());
        for (((tree, weight), output), sets) in trees.skip(first).zip(&sets) {
            rows.iter_mut().zip(0..).for_each(|(row, index)| *row = index);
            let mut pending = vec![(0, &mut rows[..], &mut spare[..])];
            while let Some((at, rows, sorted)) = pending.pop() {
                let node = tree.node(at);
                if node.is_leaf() || rows.is_empty() {
                    for row in rows {
                        margins[*row as usize * outputs + output.start] += weight * node.leaf_value;
                    }
                    continue;
                }
                let (column, set) = (&block[node.split_feature as usize..], &sets[at][..]);
                let value = move |row: u32| column[row as usize * width];
                let threshold = node.split_cond;
                let count = match (node.is_categorical, node.default_left) {
                    // A missing category is a level of its own, never NaN.
                    (true, _) => {
                        partition(rows, sorted, move |row| contains(set, value(row) as u32))
                    }
                    (_, true) => partition(rows, sorted, move |row| !value(row).ge(&threshold)),
                    (_, false) => partition(rows, sorted, move |row| value(row) < threshold),
                };
                let (sorted, spare) = (sorted.split_at_mut(count), rows.split_at_mut(count));
                pending.push((node.left as usize, sorted.0, spare.0));
                pending.push((node.right as usize, sorted.1, spare.1));
            }
        }
    }
}

/// Copies the rows that go left to the start of `sorted`, and the others to its end. Counts the former.
#[inline(never)]
fn partition(rows: &[u32], sorted: &mut [u32], goes_left: impl Fn(u32) -> bool) -> usize {
    let mut left = 0;
    for (row, remaining) in rows.iter().zip((0..rows.len()).rev()) {
        sorted[left] = *row;
        sorted[left + remaining] = *row;
        left += usize::from(goes_left(*row));
    }
    left
}

fn bit_set(levels: &[u32]) -> Vec<u64> {
    let mut words = vec![0; levels.iter().max().map_or(0, |last| *last as usize / 64 + 1)];
    levels.iter().for_each(|level| words[*level as usize / 64] |= 1 << (level % 64));
    words
}

fn contains(set: &[u64], level: u32) -> bool {
    set.get(level as usize / 64).unwrap_or(&0) >> (level % 64) & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use hessboost::config::TrainingParams;
    use hessboost::data::{DMatrix, FeatureType};
    use hessboost::objective::{Multiclass, Objective, RegLoss};
    use hessboost::training::Trainer;

    #[test]
    fn margins_have_the_bits_of_the_library() {
        [5, 31, 33, 400].into_iter().for_each(check);
    }

    fn check(levels: u32) {
        // Two blocks of rows, with missing numbers.
        let number = |row: u32| if row % 11 == 3 { f32::NAN } else { (row % 13) as f32 };
        let cells: Vec<f32> =
            (0..20_000).flat_map(|row| [(row * 7 % levels) as f32, number(row)]).collect();
        let labels: Vec<f32> =
            (0..20_000_u32).map(|row| ((row * 7 % levels + row % 13 / 4) % 3) as f32).collect();
        let features = DMatrix::from_dense(&cells, 20_000, 2).unwrap();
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
            assert!(levels > 31 || model.trees().iter().all(|tree| Sweep::new(tree).is_some()));
            let all = model.predict_margin(&features, 0..).unwrap().into_vec();
            assert_eq!(margins(&model, 0, &cells, None).unwrap(), all);
            let based = features.clone().with_base_margin(&all).unwrap();
            let later = model.predict_margin(&based, 1..).unwrap().into_vec();
            assert_eq!(margins(&model, 1, &cells, Some(&all)).unwrap(), later);
        }
    }
}
