//! Dropout whose mask is drawn on the GPU, from the same ChaCha8 stream as on the CPU.
//!
//! Source: Bernstein, ChaCha, a variant of Salsa20 (2008), sections 2 and 3.

use super::buffer::Buffer;
use super::operation::apply;
use burn::tensor::Tensor;
use cubecl::prelude::*;
use rand_chacha::ChaCha8Rng;

/// Words in a block of the stream.
const BLOCK: usize = 16;

/// Zeroes each value whose draw is below `threshold`, and multiplies the others by `scale`. Advances
/// `rng` by one word per value.
pub(crate) fn dropout<const D: usize>(
    input: Tensor<D>,
    rng: &mut ChaCha8Rng,
    threshold: u32,
    scale: f32,
) -> Tensor<D> {
    let shape = input.dims();
    let position = rng.get_word_pos();
    rng.set_word_pos(position + input.shape().num_elements() as u128);
    let block = (position / BLOCK as u128) as u64;
    let skipped = (position % BLOCK as u128) as usize;
    let (counter, stream) = (block.to_le_bytes(), rng.get_stream().to_le_bytes());
    let state = [&b"expand 32-byte k"[..], &rng.get_seed(), &counter, &stream].concat();
    let masked = move |values: &Buffer| {
        let mut words = SequenceArg::<u32>::new();
        for word in state.as_chunks::<4>().0 {
            words.push(u32::from_le_bytes(*word));
        }
        let output = values.allocate(values.len());
        let grid = values.grid((skipped + values.len()).div_ceil(BLOCK)).looping(BLOCK);
        launch!(
            mask,
            grid,
            output.len(),
            values.arg(),
            output.arg(),
            words,
            skipped,
            threshold,
            scale
        );
        output
    };
    apply([input.into()], shape, |[input]| {
        (masked(&input), move |gradient: Buffer, _| [Some(masked(&gradient))])
    })
}

/// A fourth of a quarter round.
#[cube]
fn mix(words: &mut Array<u32>, sum: usize, added: usize, rotated: usize, #[comptime] bits: u32) {
    let total = words[sum] + words[added];
    words[sum] = total;
    let mixed = words[rotated] ^ total;
    words[rotated] = (mixed << bits) | (mixed >> comptime!(32 - bits));
}

#[cube]
fn quarter_round(words: &mut Array<u32>, a: usize, b: usize, c: usize, d: usize) {
    mix(words, a, b, d, 16u32);
    mix(words, c, d, b, 12u32);
    mix(words, a, b, d, 8u32);
    mix(words, c, d, b, 7u32);
}

/// One thread per block. The first `skipped` words of the block of `state` have been used.
#[cube(launch)]
fn mask(
    count: usize,
    values: &[f32],
    output: &mut [f32],
    state: Sequence<u32>,
    skipped: usize,
    threshold: u32,
    scale: f32,
) {
    let mut initial = Array::<u32>::new(BLOCK);
    #[unroll]
    for at in 0..BLOCK {
        initial[at] = *state.index(at);
    }
    // The block counter has two words.
    let low = initial[12] + ABSOLUTE_POS as u32;
    if low < initial[12] {
        initial[13] += 1u32;
    }
    initial[12] = low;
    let mut words = Array::<u32>::new(BLOCK);
    #[unroll]
    for at in 0..BLOCK {
        words[at] = initial[at];
    }
    for _ in 0..4usize {
        #[unroll]
        for at in 0..4usize {
            quarter_round(&mut words, at, 4 + at, 8 + at, 12 + at);
        }
        #[unroll]
        for at in 0..4usize {
            quarter_round(&mut words, at, 4 + (at + 1) % 4, 8 + (at + 2) % 4, 12 + (at + 3) % 4);
        }
    }
    #[unroll]
    for word in 0..BLOCK {
        let position = ABSOLUTE_POS * BLOCK + word;
        if position >= skipped && position < skipped + count {
            let factor = select(words[word] + initial[word] < threshold, 0.0f32, scale);
            output[position - skipped] = values[position - skipped] * factor;
        }
    }
}
