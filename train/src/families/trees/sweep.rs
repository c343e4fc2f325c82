//! Evaluates a small tree by testing every split on a vector of rows. That is more work than following each row's
//! path, but none of it waits for a load or a branch.

use crate::kernels::vector::vectorized;
use hessboost::tree::RegTree;

/// The rows that pass the splits together.
pub(super) const ROWS: usize = 64;

/// With more nodes, partitioning the rows is faster.
const NODES_MAX: usize = 512;

/// A tree's splits, each after its parent.
pub(super) struct Sweep(Vec<Split>);

struct Split {
    node: i32,
    children: [i32; 2],
    feature: usize,
    test: Test,
}

/// Which values go left.
enum Test {
    Below(f32),
    BelowOrMissing(f32),
    /// One bit for each level.
    Among(u32),
}

impl Sweep {
    /// `None` if the tree is large, or a split has a level from 31 on.
    pub(super) fn new(tree: &RegTree) -> Option<Self> {
        (tree.num_nodes() <= NODES_MAX).then_some(())?;
        let mut splits = Vec::new();
        let mut pending = vec![0];
        while let Some(at) = pending.pop() {
            let node = tree.node(at as usize);
            if node.is_leaf() {
                continue;
            }
            let test = match (node.is_categorical, node.default_left) {
                (true, _) => {
                    let add = |set: u32, level: &u32| (*level < 31).then(|| set | 1 << level);
                    Test::Among(tree.split_categories(at as usize).iter().try_fold(0, add)?)
                }
                (_, true) => Test::BelowOrMissing(node.split_cond),
                (_, false) => Test::Below(node.split_cond),
            };
            let children = [node.left, node.right];
            splits.push(Split { node: at, children, feature: node.split_feature as usize, test });
            pending.extend(children);
        }
        Some(Self(splits))
    }

    /// The leaf of each row, from one array for each feature.
    pub(super) fn leaves(&self, columns: &[[f32; ROWS]]) -> [i32; ROWS] {
        vectorized(
            #[inline(always)]
            || {
                let mut nodes = [0; ROWS];
                for split in &self.0 {
                    let column = &columns[split.feature];
                    match split.test {
                        Test::Below(limit) => split.descend(&mut nodes, column, |x| x < limit),
                        Test::BelowOrMissing(limit) => {
                            split.descend(&mut nodes, column, |x| !x.ge(&limit))
                        }
                        Test::Among(set) => {
                            split.descend(&mut nodes, column, |x| set >> level(x) & 1 == 1)
                        }
                    }
                }
                nodes
            },
        )
    }
}

/// A category as an integer, at most 31. Adding 2²³ moves it into the low bits, whereas a cast does not vectorise.
#[inline(always)]
fn level(value: f32) -> u32 {
    let value = if value < 31.0 { value } else { 31.0 };
    (value + 8_388_608.0).to_bits() & 31
}

impl Split {
    #[inline(always)]
    fn descend(
        &self,
        nodes: &mut [i32; ROWS],
        column: &[f32; ROWS],
        goes_left: impl Fn(f32) -> bool,
    ) {
        let (here, [left, right]) = (self.node, self.children);
        for (node, value) in nodes.iter_mut().zip(column) {
            // No condition: it would compile to a masked store.
            let child = if goes_left(*value) { left } else { right };
            *node ^= (here ^ child) & -i32::from(*node == here);
        }
    }
}
