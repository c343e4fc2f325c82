//! GPUs, CPUs and memory: what a trial requests, what a node has, and how many trials fit.

use minicbor::{Decode, Encode};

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

#[cfg(test)]
mod tests {
    use super::*;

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
