//! Helpers for tests of families: problems that each need one ability, and a training loop.

use crate::{Device, Family, Metrics, Progress, Unit, synthetic};
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{Category, ImageSize, Partition, Problem, Target, Width};

/// The best GPU, or the software Vulkan driver if `WALLABY_SOFTWARE_CARDS` is set.
#[cfg(feature = "gpu-common")]
pub(crate) fn gpu() -> Device {
    crate::Devices::open_gpus(None).unwrap().first().clone()
}

/// The metrics of a family with these settings after `passes` over one partition.
pub(crate) fn trained(
    family: &dyn Family,
    overrides: &[(&str, Value)],
    problem: &Problem,
    all_rows: &Partition,
    passes: usize,
) -> Metrics {
    trained_on(crate::Devices::cpu().first(), family, overrides, problem, all_rows, passes)
}

/// The same on a device.
pub(crate) fn trained_on(
    device: &Device,
    family: &dyn Family,
    overrides: &[(&str, Value)],
    problem: &Problem,
    all_rows: &Partition,
    passes: usize,
) -> Metrics {
    let overrides: Config =
        overrides.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let config = &complete(&family.parameters(), &overrides);
    let progress = &Progress::default();
    let seed = Seed::of_study(5);
    let start = Unit::first(config, problem, seed, device, progress);
    let mut state: Option<Vec<u8>> = None;
    for pass in 0..passes {
        let unit_seed = seed.child(&pass.to_string());
        let unit = Unit { state: state.as_deref(), unit_seed, ..start };
        state = Some(family.train(&unit, all_rows).unwrap().state);
    }
    family.validate(&Unit { state: state.as_deref(), ..start }, all_rows).unwrap()
}

/// 8 × 8 images with a short bar at a random position: horizontal in class 0, vertical in class 1.
pub(crate) fn bars(seed: u64, rows: usize) -> (Problem, Partition) {
    const SIDE: usize = 8;
    let size = ImageSize { height: SIDE as u32, width: SIDE as u32, channels: 1 };
    let (mut problem, mut all_rows) = synthetic::images(seed, rows, size, 2);
    let places = synthetic::classification(seed, rows, 2, 2).1.numbers;
    let Target::Classes(classes) = &all_rows.target else { unreachable!("images have classes") };
    all_rows.pixels.fill(0);
    for (row, class) in classes.iter().enumerate() {
        let place = |at: usize| (places[2 * row + at].to_bits() as usize >> 3) % (SIDE - 3);
        let corner = row * SIDE * SIDE + place(0) * SIDE + place(1);
        let step = if *class == 0 { 1 } else { SIDE };
        for at in 0..4 {
            all_rows.pixels[corner + at * step] = 255;
        }
    }
    let image = problem.inputs.image.as_mut().expect("they are images");
    (image.mean, image.deviation) = (16.0, 62.0);
    (problem, all_rows)
}

/// Sequences of one category, in which the first step alone determines the class.
pub(crate) fn recall(seed: u64, rows: usize, steps: usize) -> (Problem, Partition) {
    let (mut problem, drawn) = synthetic::categories(seed, rows * steps, 1);
    let categories: Vec<i32> = drawn.categories.iter().step_by(2).copied().collect();
    let classes = categories.iter().step_by(steps).map(|category| category % 3).collect();
    problem.inputs.numbers.clear();
    problem.inputs.categories = vec![Category { name: "word".to_owned(), classes: 7 }];
    problem.inputs.steps = steps as u32;
    let starts = (0..rows).map(|row| (row * steps) as i32).collect();
    let width = Width { categories: 1, ..Width::default() };
    let target = Target::Classes(classes);
    let empty = Partition::from_numbers(0, Vec::new(), target);
    (problem, Partition { width, steps, starts, categories, ..empty })
}
