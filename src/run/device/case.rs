//! The networks that check and benchmark a device, with their synthetic data.

use std::sync::Arc;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{Category, ImageSize, Partition, Problem, Width};
use wallaby_train::{Device, Family, Progress, Registry, Trained, Unit, UnitError, synthetic};

pub(crate) const DEFAULT: &[&str] = &["mlp", "cnn", "table", "small"];
pub(crate) const ALL: &[&str] =
    &["linear", "mlp", "small", "table", "cnn", "resnet", "transformer", "gru", "lstm"];

pub(crate) type Rows = (Problem, Partition);

#[derive(Clone)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// Mini-batches in a timed pass.
    pub(crate) batches: usize,
    batch_size: usize,
    family: Arc<dyn Family>,
    config: Config,
    generate: fn(usize) -> Rows,
}

impl Case {
    pub(crate) fn named(name: &str, registry: &Registry) -> Option<Self> {
        let name = *ALL.iter().find(|known| **known == name)?;
        let widths = |widths: &[i64]| Value::List(widths.iter().copied().map(Value::Int).collect());
        let layers = ("hidden", widths(&[256, 128]));
        let (family, settings, generate, batches): (_, _, fn(usize) -> Rows, _) = match name {
            "linear" => ("linear", vec![], images, 100),
            "mlp" => ("mlp", vec![layers], images, 100),
            "small" => ("mlp", vec![("hidden", widths(&[32]))], numbers, 400),
            "table" => ("mlp", vec![layers, ("embedding", 16.into())], clicks, 100),
            "cnn" => {
                let blocks = ("channels", widths(&[32, 64]));
                ("cnn", vec![blocks, ("hidden", widths(&[128]))], images, 10)
            }
            "resnet" => ("resnet", vec![], images, 10),
            "transformer" => ("transformer", vec![], windows, 20),
            cell => ("recurrent", vec![("cell", cell.into())], windows, 20),
        };
        let batch_size = if name == "small" { 32 } else { 128 };
        let mut settings: Config =
            settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        settings.insert("batch_size".to_owned(), Value::Int(batch_size as i64));
        let family = Arc::clone(registry.get(family).expect("it is built in"));
        let config = complete(&family.parameters(), &settings);
        Some(Self { name, batches, batch_size, family, config, generate })
    }

    /// The same with dropout, gradient clipping and image augmentation, where the family has them.
    pub(crate) fn augmented(&self) -> Self {
        let mut case = self.clone();
        let options: [(_, Value); 4] = [
            ("dropout", 0.1.into()),
            ("clip", 0.5.into()),
            ("shift", 2.into()),
            ("mirror", Value::Bool(true)),
        ];
        for (name, value) in options {
            if let Some(setting) = case.config.get_mut(name) {
                *setting = value;
            }
        }
        case
    }

    /// The data of this many mini-batches.
    pub(crate) fn rows(&self, batches: usize) -> Rows {
        (self.generate)(batches * self.batch_size)
    }

    /// The same with sizes that a GPU's allocator pads, and data whose last mini-batch has 20 rows.
    pub(crate) fn with_odd_sizes(mut self, batches: usize) -> (Self, Rows) {
        let widths = |widths: [i64; 2]| Value::List(widths.map(Value::Int).into());
        let sizes = [
            ("units", 24.into()),
            ("width", 6.into()),
            ("embedding", 5.into()),
            ("hidden", widths([97, 33])),
            ("channels", widths([7, 24])),
        ];
        for (name, size) in sizes {
            self.config.entry(name.to_owned()).and_modify(|setting| *setting = size);
        }
        let rows = (self.generate)((batches - 1) * self.batch_size + 20);
        (self, rows)
    }

    /// One pass over `rows`.
    pub(crate) fn train(
        &self,
        device: &Device,
        rows: &Rows,
        seed: u64,
        state: Option<&[u8]>,
    ) -> Result<Trained, UnitError> {
        self.with_unit(device, rows, seed, state, |unit| self.family.train(unit, &rows.1))
    }

    /// The loss of a checkpoint on `rows`.
    pub(crate) fn loss(
        &self,
        device: &Device,
        rows: &Rows,
        state: &[u8],
    ) -> Result<f64, UnitError> {
        let validate = |unit: &Unit<'_>| self.family.validate(unit, &rows.1);
        Ok(self.with_unit(device, rows, 0, Some(state), validate)?["loss"])
    }

    fn with_unit<T>(
        &self,
        device: &Device,
        (problem, rows): &Rows,
        seed: u64,
        state: Option<&[u8]>,
        work: impl FnOnce(&Unit<'_>) -> T,
    ) -> T {
        let progress = Progress::default();
        let first = Unit::first(&self.config, problem, Seed::of_study(seed), device, &progress);
        // With a digest, a GPU keeps the rows.
        let partition = Some(Digest::of(format!("{} {}", self.name, rows.rows()).as_bytes()));
        work(&Unit { state, partition, ..first })
    }
}

fn images(rows: usize) -> Rows {
    synthetic::images(1, rows, ImageSize { height: 28, width: 28, channels: 1 }, 10)
}

fn numbers(rows: usize) -> Rows {
    synthetic::classification(1, rows, 64, 10)
}

fn windows(rows: usize) -> Rows {
    synthetic::categories(1, rows, 48)
}

/// A table like those of click-through prediction: few numeric features, many categorical ones.
fn clicks(rows: usize) -> Rows {
    const CATEGORIES: usize = 26;
    const CLASSES: u32 = 1000;
    let (mut problem, mut table) = synthetic::regression(1, rows, 13);
    let drawn = synthetic::regression(2, rows, CATEGORIES).1.numbers;
    table.categories =
        drawn.iter().map(|value| (value.to_bits() >> 3) as i32 % CLASSES as i32).collect();
    table.width = Width { categories: CATEGORIES, ..table.width };
    let column = |index| Category { name: format!("c{index}"), classes: CLASSES };
    problem.inputs.categories = (0..CATEGORIES).map(column).collect();
    (problem, table)
}
