//! GPUs, CPUs, memory and labels: what a trial requests, what a node has, and how many trials fit.

use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::fmt;

/// GPU shares are counted in thousandths.
pub const WHOLE_GPU: u32 = 1000;

/// What one trial needs. Nothing is reserved for an absent `cpus` or `memory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Request {
    /// Part of one GPU, or whole GPUs, in thousandths; default: [`Capacity::default_milligpus`].
    #[n(0)]
    pub milligpus: Option<u32>,
    /// CPU cores.
    #[n(1)]
    pub cpus: Option<u32>,
    /// Bytes.
    #[n(2)]
    pub memory: Option<u64>,
}

/// What a node offers to users' programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Capacity {
    /// Whole GPUs.
    #[n(0)]
    pub gpus: u32,
    /// CPU cores.
    #[n(1)]
    pub cpus: u32,
    /// Bytes.
    #[n(2)]
    pub memory: u64,
    /// The share of a trial that does not request GPUs.
    #[n(3)]
    pub default_milligpus: u32,
}

impl Capacity {
    /// By default a trial gets one GPU. An explicit number of `slots` divides the GPUs instead.
    pub fn new(gpus: u32, cpus: u32, memory: u64, slots: Option<u32>) -> Self {
        let default_milligpus = match slots {
            _ if gpus == 0 => 0,
            None => WHOLE_GPU,
            Some(slots) if slots <= gpus => gpus / slots.max(1) * WHOLE_GPU,
            Some(slots) => (WHOLE_GPU / slots.div_ceil(gpus)).max(1),
        };
        Self { gpus, cpus, memory, default_milligpus }
    }

    /// The GPU share that a request amounts to here.
    pub fn milligpus(&self, request: &Request) -> u32 {
        request.milligpus.unwrap_or(self.default_milligpus)
    }

    /// How many trials fit beside `others`; `u32::MAX` if the request reserves nothing.
    pub fn fits(&self, request: &Request, others: &[Request]) -> u32 {
        let count = |total: u64, amount: &dyn Fn(&Request) -> u64| {
            let free = others.iter().map(amount).fold(total, u64::saturating_sub);
            free.checked_div(amount(request)).unwrap_or(u64::MAX)
        };
        // A share never spans two GPUs.
        let per_gpu = WHOLE_GPU.checked_div(self.milligpus(request)).filter(|shares| *shares > 0);
        let gpus = u64::from(self.gpus);
        let limits = [
            per_gpu.map_or(u64::MAX, |shares| u64::from(shares) * gpus),
            count(gpus * u64::from(WHOLE_GPU), &|demand| self.milligpus(demand).into()),
            count(self.cpus.into(), &|demand| demand.cpus.unwrap_or(0).into()),
            count(self.memory, &|demand| demand.memory.unwrap_or(0)),
        ];
        limits.into_iter().fold(u32::MAX.into(), u64::min) as u32
    }
}

/// A node's labels, by name.
pub type Labels = BTreeMap<String, String>;

/// The label with the models of a node's GPUs, separated by commas.
pub const GPU_LABEL: &str = "gpu";

/// For each label, the values of which a node must have one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Selector(pub BTreeMap<String, Vec<String>>);

impl Selector {
    /// A GPU model matches by whole words, and a trial may get any of a node's GPUs.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|(name, wanted)| match labels.get(name) {
            Some(models) if name == GPU_LABEL => {
                models.split(',').all(|model| wanted.iter().any(|it| has_words(model, it)))
            }
            value => value.is_some_and(|value| wanted.contains(value)),
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each = self.0.iter().map(|(name, wanted)| format!("{name}={}", wanted.join(" or ")));
        f.write_str(&each.collect::<Vec<_>>().join(", "))
    }
}

fn has_words(model: &str, wanted: &str) -> bool {
    let words = |text: &str| -> Vec<String> {
        let all = text.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty());
        all.map(str::to_lowercase).collect()
    };
    let (model, wanted) = (words(model), words(wanted));
    !wanted.is_empty() && wanted.iter().all(|word| model.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_needs_one_value_of_each_label_and_whole_words_of_every_gpu() {
        let matches = |name: &str, wanted: &[&str], value: &str| {
            let wanted = wanted.iter().map(|it| it.to_string()).collect();
            Selector([(name.to_owned(), wanted)].into()).matches(
                &[("gpu", value), ("zone", value)].map(|(a, b)| (a.into(), b.into())).into(),
            )
        };
        assert!(matches("gpu", &["a100 80GB"], "NVIDIA A100-SXM4-80GB"));
        assert!(!matches("gpu", &["A10"], "NVIDIA A100-SXM4-80GB"));
        assert!(!matches("gpu", &["A100"], "NVIDIA A100, Tesla T4"));
        assert!(matches("gpu", &["A100", "T4"], "NVIDIA A100, Tesla T4"));
        assert!(matches("zone", &["a", "b"], "b") && !matches("zone", &["a"], "a-1"));
        assert!(!matches("rack", &["a"], "a"));
    }

    fn gpus(milligpus: u32) -> Request {
        Request { milligpus: Some(milligpus), ..Request::default() }
    }

    #[test]
    fn the_scarcest_resource_limits_the_trials() {
        let node = Capacity::new(3, 8, 100, None);
        let fits =
            [0, 400, 500, 1000, 2000, 4000].map(|milligpus| node.fits(&gpus(milligpus), &[]));
        assert_eq!(fits, [u32::MAX, 6, 6, 3, 1, 0]);
        assert_eq!(node.fits(&Request { cpus: Some(3), ..gpus(500) }, &[]), 2);
        assert_eq!(node.fits(&Request { memory: Some(60), ..gpus(0) }, &[]), 1);
        assert_eq!(node.fits(&gpus(1000), &[Request::default(), gpus(500)]), 1);
    }

    #[test]
    fn without_a_request_every_explicit_slot_can_run() {
        for (gpus, slots) in (0..9).flat_map(|gpus| (1..40).map(move |slots| (gpus, slots))) {
            assert!(Capacity::new(gpus, 1, 1, Some(slots)).fits(&Request::default(), &[]) >= slots);
        }
    }
}
