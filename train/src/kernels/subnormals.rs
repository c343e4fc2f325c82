//! Flushes subnormal numbers to zero on the current thread, which runs a whole unit. The moments of a
//! dead unit decay into them, and each then costs over a hundred cycles.

/// Runs `work` with subnormals flushed, and then restores the default mode. Calls must not nest.
pub(crate) fn flushed<T>(work: impl FnOnce() -> T) -> T {
    struct Restore;
    impl Drop for Restore {
        fn drop(&mut self) {
            set_flushing(false);
        }
    }
    /// The compiler does not know of the CPU's mode, and must move no arithmetic out of `work`.
    #[inline(never)]
    fn call<T>(work: impl FnOnce() -> T) -> T {
        work()
    }
    let _restore = Restore;
    set_flushing(true);
    call(work)
}

#[allow(unsafe_code)]
fn set_flushing(is_on: bool) {
    // SAFETY: only this thread's treatment of subnormals changes. Rust assumes the default mode when
    // it folds constants; no index or length here derives from a subnormal.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        // The default of MXCSR, with its bits FTZ and DAZ.
        let mode: u32 = if is_on { 0x9fc0 } else { 0x1f80 };
        std::arch::asm!("ldmxcsr [{}]", in(reg) &raw const mode, options(nostack));
    }
    // SAFETY: as above, with the bit FZ.
    #[cfg(target_arch = "aarch64")]
    unsafe {
        std::arch::asm!("msr fpcr, {}", in(reg) u64::from(is_on) << 24, options(nostack));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    #[test]
    fn subnormals_are_flushed_only_inside_even_after_a_panic() {
        let halved = || black_box(black_box(f32::MIN_POSITIVE) / 2.0).to_bits();
        assert_eq!(flushed(halved), 0);
        assert!(std::panic::catch_unwind(|| flushed(|| panic!("a model's fault"))).is_err());
        assert_eq!(halved(), 1 << 22);
    }
}
