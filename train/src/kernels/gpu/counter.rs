//! An index in three digits that advances by additions. A GPU has no instruction that divides integers.

use cubecl::prelude::*;

/// `index` is `(high * middle_length + middle) * low_length + low`.
#[derive(CubeType, CubeTypeMut)]
pub(super) struct Counter {
    pub(super) index: usize,
    pub(super) high: usize,
    pub(super) middle: usize,
    pub(super) low: usize,
    middle_length: usize,
    low_length: usize,
    /// The step, and its digits.
    step: usize,
    high_step: usize,
    middle_step: usize,
    low_step: usize,
}

#[cube]
impl Counter {
    pub(super) fn new(
        index: usize,
        step: usize,
        middle_length: usize,
        low_length: usize,
    ) -> Counter {
        Counter {
            index,
            high: index / low_length / middle_length,
            middle: index / low_length % middle_length,
            low: index % low_length,
            middle_length,
            low_length,
            step,
            high_step: step / low_length / middle_length,
            middle_step: step / low_length % middle_length,
            low_step: step % low_length,
        }
    }

    pub(super) fn copy(&self) -> Counter {
        Counter {
            index: self.index,
            high: self.high,
            middle: self.middle,
            low: self.low,
            middle_length: self.middle_length,
            low_length: self.low_length,
            step: self.step,
            high_step: self.high_step,
            middle_step: self.middle_step,
            low_step: self.low_step,
        }
    }

    /// Adds the step. Without `has_middle`, the middle length must be 1.
    pub(super) fn advance(&mut self, #[comptime] has_middle: bool) {
        self.index += self.step;
        let low = self.low + self.low_step;
        let mut carries = low >= self.low_length;
        self.low = select(carries, low - self.low_length, low);
        if has_middle {
            let middle = self.middle + self.middle_step + usize::cast_from(carries);
            carries = middle >= self.middle_length;
            self.middle = select(carries, middle - self.middle_length, middle);
        }
        self.high += self.high_step + usize::cast_from(carries);
    }
}
