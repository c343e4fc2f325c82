//! What `device = "auto"` chooses. A GPU must compute the CPU's values, and be faster for the study. A device that
//! the user names is opened as it is.

pub(crate) mod agreement;
pub(crate) mod case;
mod first_use;
mod race;

pub(crate) use race::why_slower;

use wallaby_core::ids::Digest;

use wallaby_train::{DeviceError, DeviceKind, Devices, UnitError, canary};

/// Opens the devices of one kind, or else the best ones that have passed their check. `class` is the numerics class
/// that a study has trained in, so that one that has begun on the CPU stays there.
pub(crate) fn open(
    kind: Option<DeviceKind>,
    class: Option<Digest>,
) -> Result<Devices, DeviceError> {
    let cpu = Devices::cpu();
    if kind.is_some() {
        return Devices::open(kind);
    }
    if class.is_some_and(is_class_of_cpu) {
        return Ok(cpu);
    }
    let best = Devices::open(None)?;
    Ok(if best.kind() == DeviceKind::Cpu || first_use::passes(&best) { best } else { cpu })
}

/// Whether this machine's CPU computes the bits of this numerics class.
pub(crate) fn is_class_of_cpu(class: Digest) -> bool {
    canary(Devices::cpu().first()).is_ok_and(|own| own == class)
}

/// Runs `work` for all slots concurrently, one thread each.
pub(crate) fn each_slot<T: Send>(
    slots: u32,
    work: impl Fn(u32) -> Result<T, UnitError> + Sync,
) -> Result<Vec<T>, UnitError> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..slots).map(|slot| scope.spawn(move || work(slot))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}

/// The outcome of a computation on a GPU, whose driver may panic.
fn attempt<T>(work: impl FnOnce() -> Result<T, UnitError>) -> Result<T, String> {
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("its driver failed".to_owned()),
    }
}
