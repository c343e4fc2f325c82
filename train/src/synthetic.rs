//! Small synthetic problems generated from a seed, for tests, benchmarks and the canary. Not data
//! to draw conclusions from.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use std::ops::Range;
use wallaby_core::seed::Seed;
use wallaby_data::{Category, Image, ImageSize, Inputs, Partition, Problem, Target, Task, Width};

/// A classification of `classes` blobs of points around random centres, all in one partition.
/// Neighbouring blobs overlap a little, and the rows cycle through the classes.
pub fn classification(
    seed: u64,
    rows: usize,
    inputs: usize,
    classes: usize,
) -> (Problem, Partition) {
    let mut noise = NoiseRng::new(seed, "classification");
    let centres = noise.many(classes * inputs);
    let mut numbers = Vec::with_capacity(rows * inputs);
    for row in 0..rows {
        let centre = &centres[row % classes * inputs..][..inputs];
        numbers.extend(centre.iter().map(|mean| 2.0 * mean + noise.one()));
    }
    let target = Target::Classes((0..rows).map(|row| (row % classes) as i32).collect());
    let task = Task::Classification { labels: labels(classes) };
    (problem(inputs, task), Partition::from_numbers(inputs, numbers, target))
}

/// A regression whose target is a linear function of the features, clipped from below, plus a
/// little noise.
pub fn regression(seed: u64, rows: usize, inputs: usize) -> (Problem, Partition) {
    let mut noise = NoiseRng::new(seed, "regression");
    let coefficients = noise.many(inputs);
    let numbers = noise.many(rows * inputs);
    let values = numbers.chunks_exact(inputs).map(|row| {
        let linear: f32 =
            row.iter().zip(&coefficients).map(|(number, coefficient)| number * coefficient).sum();
        linear.max(-0.5) + 0.1 * noise.one()
    });
    let target = Target::Values(values.collect());
    (problem(inputs, Task::Regression), Partition::from_numbers(inputs, numbers, target))
}

/// A three-class problem over steps with one number and two categories. The first category of the
/// last step alone determines the class, and not monotonically.
pub fn categories(seed: u64, rows: usize, steps: usize) -> (Problem, Partition) {
    let mut noise = NoiseRng::new(seed, "categories");
    let length = rows + steps - 1;
    let numbers = noise.many(length);
    let categories: Vec<i32> = (0..2 * length).map(|at| noise.below([7, 4][at % 2])).collect();
    let class = |row: usize| categories[2 * (row + steps - 1)] % 3;
    let target = Target::Classes((0..rows).map(class).collect());
    let column = |name: &str, classes| Category { name: name.to_owned(), classes };
    let mut problem = problem(1, Task::Classification { labels: labels(3) });
    problem.inputs.categories = vec![column("deciding", 7), column("idle", 4)];
    problem.inputs.steps = steps as u32;
    let width = Width { numbers: 1, categories: 2, pixels: 0 };
    let starts = if steps > 1 { (0..rows as i32).collect() } else { Vec::new() };
    (problem, Partition { width, steps, starts, numbers, categories, pixels: Vec::new(), target })
}

/// The problem of [`classification`], with images as points.
pub fn images(seed: u64, rows: usize, size: ImageSize, classes: usize) -> (Problem, Partition) {
    let (mut problem, clouds) = classification(seed, rows, size.bytes(), classes);
    // The values have a standard deviation of √5, so hardly any pixel saturates.
    let pixels = clouds.numbers.iter().map(|value| (128.0 + 24.0 * value) as u8).collect();
    let image = Some(Image { size, mean: 128.0, deviation: 53.7 });
    problem.inputs = Inputs { image, steps: 1, ..Inputs::default() };
    let width = Width { pixels: size.bytes(), ..Width::default() };
    (problem, Partition { width, pixels, numbers: Vec::new(), ..clouds })
}

/// Splits the rows into `parts` partitions of nearly equal size, in order.
pub fn cut(all_rows: &Partition, parts: usize) -> Vec<Partition> {
    let rows_each = all_rows.rows().div_ceil(parts.max(1)).max(1);
    let starts = (0..all_rows.rows()).step_by(rows_each);
    starts
        .map(|start| slice_rows(all_rows, start..all_rows.rows().min(start + rows_each)))
        .collect()
}

/// These examples with all their steps.
fn slice_rows(all_rows: &Partition, rows: Range<usize>) -> Partition {
    let width = all_rows.width;
    let steps = rows.start..rows.end + all_rows.steps - 1;
    let starts = if all_rows.steps > 1 { (0..rows.len() as i32).collect() } else { Vec::new() };
    let range = |width: usize| steps.start * width..steps.end * width;
    Partition {
        width,
        steps: all_rows.steps,
        starts,
        numbers: all_rows.numbers[range(width.numbers)].to_vec(),
        categories: all_rows.categories[range(width.categories)].to_vec(),
        pixels: all_rows.pixels[range(width.pixels)].to_vec(),
        target: match &all_rows.target {
            Target::Classes(classes) => Target::Classes(classes[rows].to_vec()),
            Target::Values(values) => Target::Values(values[rows].to_vec()),
        },
    }
}

fn problem(inputs: usize, task: Task) -> Problem {
    Problem::new((0..inputs).map(|at| format!("x{at}")).collect(), task)
}

fn labels(classes: usize) -> Vec<String> {
    (0..classes).map(|class| class.to_string()).collect()
}

/// Approximately standard normal draws: the sum of three uniform numbers.
struct NoiseRng(ChaCha8Rng);

impl NoiseRng {
    fn new(seed: u64, label: &str) -> Self {
        Self(ChaCha8Rng::from_seed(Seed::of_study(seed).child(label).0))
    }

    fn one(&mut self) -> f32 {
        let mut uniform = || (self.0.next_u32() >> 8) as f32 / (1u32 << 23) as f32 - 1.0;
        uniform() + uniform() + uniform()
    }

    fn below(&mut self, end: i32) -> i32 {
        (self.0.next_u32() >> 1) as i32 % end
    }

    fn many(&mut self, count: usize) -> Vec<f32> {
        (0..count).map(|_| self.one()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_a_function_of_its_seed() {
        assert_eq!(classification(1, 30, 4, 3), classification(1, 30, 4, 3));
        assert_ne!(classification(1, 30, 4, 3).1, classification(2, 30, 4, 3).1);
        assert_ne!(regression(1, 30, 4).1, regression(2, 30, 4).1);
    }

    #[test]
    fn parts_hold_all_rows_in_order() {
        let all_rows = regression(1, 10, 3).1;
        let parts = cut(&all_rows, 4);
        assert_eq!(parts.iter().map(Partition::rows).collect::<Vec<_>>(), [3, 3, 3, 1]);
        let numbers: Vec<f32> = parts.into_iter().flat_map(|part| part.numbers).collect();
        assert_eq!(numbers, all_rows.numbers);
    }

    #[test]
    fn parts_of_a_sequence_have_all_steps_of_their_examples() {
        let all_rows = categories(1, 5, 3).1;
        let parts = cut(&all_rows, 2);
        assert!(parts.iter().all(Partition::is_whole));
        assert_eq!(parts[1].categories, all_rows.categories[6..]);
    }
}
