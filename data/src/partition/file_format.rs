//! A partition as a safetensors file, which other languages read too: `numbers` `[steps, n]` f32,
//! `categories` `[steps, m]` i32, `target` `[rows]` i32 or f32, `image` `[steps, height, width,
//! channels]` u8; for a series also `windows` `[rows, 2]` i32: the first step of each example, and the
//! one after its last. What a partition does not have is left out.
//!
//! Each tensor is contiguous, so rows are written at several offsets through small buffers, and a
//! file may be larger than memory. Equal rows give equal bytes, whatever their source format.

use crate::partition::file_reader;
use crate::partition::{Partition, Target, Width};
use crate::problem::{Problem, Task};
use crate::rows::ImageSize;
use safetensors::Dtype;
use safetensors::tensor::{Metadata, TensorInfo};
use std::io::{self, Cursor, Seek, SeekFrom, Write};
use thiserror::Error;

pub(crate) const NUMBERS: &str = "numbers";
pub(crate) const CATEGORIES: &str = "categories";
pub(crate) const TARGET: &str = "target";
pub(crate) const IMAGE: &str = "image";
pub(crate) const WINDOWS: &str = "windows";

/// The tensor data starts at a multiple of this, which suits SIMD instructions and GPUs.
const ALIGNMENT: usize = 64;

/// Why bytes are not a partition.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PartitionError {
    /// Not a safetensors file, or a corrupt one.
    #[error("not a partition: {0}")]
    NotAPartition(String),
    /// A tensor has the wrong type or shape.
    #[error("a partition whose {tensor} is {found}, expected {expected}")]
    Tensor {
        tensor: &'static str,
        /// Its type and shape.
        found: String,
        expected: &'static str,
    },
}

/// The tensor shapes of a partition file, known before any row is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileLayout {
    /// The number of examples.
    pub(crate) rows: usize,
    pub(crate) total_steps: usize,
    pub(crate) has_windows: bool,
    pub(crate) width: Width,
    pub(crate) image: Option<ImageSize>,
    pub(crate) has_classes: bool,
}

impl FileLayout {
    /// The layout of `rows` examples of a table.
    pub(crate) fn for_table(problem: &Problem, rows: usize) -> Self {
        Self {
            rows,
            total_steps: rows,
            has_windows: false,
            width: problem.inputs.width(),
            image: problem.inputs.image.map(|image| image.size),
            has_classes: matches!(problem.task, Task::Classification { .. }),
        }
    }

    /// The name, type and shape of each tensor, in file order.
    fn tensors(&self) -> Vec<(&'static str, Dtype, Vec<usize>)> {
        let length = self.total_steps;
        let target = if self.has_classes { Dtype::I32 } else { Dtype::F32 };
        let Width { numbers, categories, .. } = self.width;
        let image = self.image.map(|ImageSize { height, width, channels }| {
            [height, width, channels].map(|size| size as usize)
        });
        let tensors = [
            (numbers > 0).then(|| (NUMBERS, Dtype::F32, vec![length, numbers])),
            (categories > 0).then(|| (CATEGORIES, Dtype::I32, vec![length, categories])),
            Some((TARGET, target, vec![self.rows])),
            self.has_windows.then(|| (WINDOWS, Dtype::I32, vec![self.rows, 2])),
            image.map(|shape| (IMAGE, Dtype::U8, [&[length], &shape[..]].concat())),
        ];
        tensors.into_iter().flatten().collect()
    }

    /// The file's header, and the offset of each tensor.
    fn header(&self) -> (Vec<u8>, Vec<(&'static str, u64)>) {
        let mut infos = Vec::new();
        let mut starts = Vec::new();
        let mut end = 0;
        for (name, dtype, shape) in self.tensors() {
            let bytes = dtype.bitsize() / 8 * shape.iter().product::<usize>();
            let info = TensorInfo { dtype, shape, data_offsets: (end, end + bytes) };
            starts.push((name, end as u64));
            infos.push((name.to_owned(), info));
            end += bytes;
        }
        let metadata = Metadata::new(None, infos).expect("the tensors follow each other");
        let mut json = serde_json::to_vec(&metadata).expect("names and numbers are JSON");
        json.resize((json.len() + 8).next_multiple_of(ALIGNMENT) - 8, b' ');
        let mut header = (json.len() as u64).to_le_bytes().to_vec();
        header.extend(json);
        let data_start = header.len() as u64;
        for (_, start) in starts.iter_mut() {
            *start += data_start;
        }
        (header, starts)
    }
}

/// Writes a partition row by row.
pub(crate) struct PartitionWriter<W> {
    file: W,
    buffers: Vec<TensorBuffer>,
    buffer_bytes: usize,
}

/// The buffered bytes of one tensor, and the file offset that they go to.
struct TensorBuffer {
    name: &'static str,
    offset: u64,
    pending: Vec<u8>,
}

impl<W: Write + Seek> PartitionWriter<W> {
    /// Writes the header. Each tensor buffers about `buffer_bytes` at most.
    pub(crate) fn new(mut file: W, layout: &FileLayout, buffer_bytes: usize) -> io::Result<Self> {
        let (header, starts) = layout.header();
        file.write_all(&header)?;
        let tensor_buffer = |(name, offset)| TensorBuffer { name, offset, pending: Vec::new() };
        Ok(Self { file, buffers: starts.into_iter().map(tensor_buffer).collect(), buffer_bytes })
    }

    /// Appends numbers of the next steps.
    pub(crate) fn numbers(&mut self, numbers: &[f32]) -> io::Result<()> {
        self.append(NUMBERS, numbers.iter().flat_map(|number| number.to_le_bytes()))
    }

    /// Appends categories of the next steps.
    pub(crate) fn categories(&mut self, categories: &[i32]) -> io::Result<()> {
        self.append(CATEGORIES, categories.iter().flat_map(|number| number.to_le_bytes()))
    }

    /// Appends images of the next steps.
    pub(crate) fn pixels(&mut self, pixels: &[u8]) -> io::Result<()> {
        self.append(IMAGE, pixels.iter().copied())
    }

    /// Appends the class of the next example.
    pub(crate) fn class(&mut self, class: i32) -> io::Result<()> {
        self.append(TARGET, class.to_le_bytes())
    }

    /// Appends the value of the next example.
    pub(crate) fn value(&mut self, value: f32) -> io::Result<()> {
        self.append(TARGET, value.to_le_bytes())
    }

    /// Appends the window of the next example: its first step, and the one after its last.
    fn window(&mut self, start: i32, steps: usize) -> io::Result<()> {
        let ends = [start, start + steps as i32];
        self.append(WINDOWS, ends.into_iter().flat_map(i32::to_le_bytes))
    }

    fn append(&mut self, name: &str, bytes: impl IntoIterator<Item = u8>) -> io::Result<()> {
        let Some(tensor_buffer) =
            self.buffers.iter_mut().find(|tensor_buffer| tensor_buffer.name == name)
        else {
            return Ok(());
        };
        tensor_buffer.pending.extend(bytes);
        if tensor_buffer.pending.len() >= self.buffer_bytes {
            tensor_buffer.flush(&mut self.file)?;
        }
        Ok(())
    }

    /// Flushes the buffers and returns the file.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        for tensor_buffer in &mut self.buffers {
            tensor_buffer.flush(&mut self.file)?;
        }
        Ok(self.file)
    }
}

impl TensorBuffer {
    fn flush(&mut self, file: &mut (impl Write + Seek)) -> io::Result<()> {
        if !self.pending.is_empty() {
            file.seek(SeekFrom::Start(self.offset))?;
            file.write_all(&self.pending)?;
            self.offset += self.pending.len() as u64;
            self.pending.clear();
        }
        Ok(())
    }
}

impl Partition {
    /// Serialises the partition deterministically. An image is written as one row of pixels unless
    /// `image` gives its size.
    pub fn to_bytes(&self, image: Option<ImageSize>) -> Vec<u8> {
        assert!(self.is_whole());
        let flat = ImageSize { height: 1, width: self.width.pixels as u32, channels: 1 };
        let layout = FileLayout {
            rows: self.rows(),
            total_steps: self.total_steps().unwrap_or(0),
            has_windows: self.steps > 1,
            width: self.width,
            image: (self.width.pixels > 0).then(|| image.unwrap_or(flat)),
            has_classes: matches!(self.target, Target::Classes(_)),
        };
        let write = || {
            let memory = Cursor::new(Vec::new());
            let mut writer = PartitionWriter::new(memory, &layout, usize::MAX)?;
            writer.numbers(&self.numbers)?;
            writer.categories(&self.categories)?;
            writer.pixels(&self.pixels)?;
            for start in &self.starts {
                writer.window(*start, self.steps)?;
            }
            match &self.target {
                Target::Classes(classes) => {
                    for class in classes {
                        writer.class(*class)?;
                    }
                }
                Target::Values(values) => {
                    for value in values {
                        writer.value(*value)?;
                    }
                }
            }
            writer.finish()
        };
        write().expect("memory can be written").into_inner()
    }

    /// Parses a partition file.
    ///
    /// # Errors
    /// The bytes are not a complete, consistent partition.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, PartitionError> {
        let length = bytes.len() as u64;
        file_reader::read(&mut bytes, length, true).map(|(partition, _)| partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_partition() -> impl Strategy<Value = Partition> {
        let widths = (0usize..4, 0usize..3, 0usize..5);
        let other = (1usize..4, 1usize..9, any::<bool>(), any::<u32>());
        (widths, other).prop_map(|((numbers, categories, pixels), (steps, rows, classes, from))| {
            // Without any inputs, the number of steps cannot be recovered.
            let numbers = numbers + usize::from(numbers + categories + pixels == 0);
            let length = rows + steps - 1;
            let number = |at: usize| (from ^ at as u32) as f32 + 0.5;
            let starts = if steps > 1 { (0..rows as i32).collect() } else { Vec::new() };
            Partition {
                width: Width { numbers, categories, pixels },
                steps,
                starts,
                numbers: (0..length * numbers).map(number).collect(),
                categories: (0..length * categories).map(|at| at as i32).collect(),
                pixels: (0..length * pixels).map(|at| at as u8).collect(),
                target: match classes {
                    true => Target::Classes((0..rows as i32).collect()),
                    false => Target::Values((0..rows).map(number).collect()),
                },
            }
        })
    }

    proptest! {
        #[test]
        fn partition_round_trips_through_bytes(partition in any_partition()) {
            prop_assert_eq!(Partition::from_bytes(&partition.to_bytes(None)), Ok(partition));
        }

        #[test]
        fn every_truncation_and_extension_is_rejected(
            partition in any_partition(),
            cut in 1usize..40,
        ) {
            let mut bytes = partition.to_bytes(None);
            bytes.push(0);
            prop_assert!(Partition::from_bytes(&bytes).is_err());
            bytes.truncate(bytes.len().saturating_sub(1 + cut));
            prop_assert!(Partition::from_bytes(&bytes).is_err());
        }

        #[test]
        fn changed_bytes_never_panic(
            partition in any_partition(),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let mut bytes = partition.to_bytes(None);
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = Partition::from_bytes(&bytes);
        }
    }

    #[test]
    fn buffer_size_does_not_affect_the_bytes() {
        let layout = FileLayout {
            rows: 3,
            total_steps: 3,
            has_windows: false,
            width: Width { numbers: 1, categories: 1, pixels: 0 },
            image: None,
            has_classes: true,
        };
        let write = |buffer| {
            let mut writer =
                PartitionWriter::new(Cursor::new(Vec::new()), &layout, buffer).unwrap();
            for row in 0..3 {
                writer.numbers(&[row as f32]).unwrap();
                writer.categories(&[row]).unwrap();
                writer.class(row).unwrap();
            }
            writer.finish().unwrap().into_inner()
        };
        assert_eq!(write(1), write(usize::MAX));
        assert_eq!(Partition::from_bytes(&write(1)).unwrap().numbers, [0.0, 1.0, 2.0]);
    }

    #[test]
    fn byte_format_is_stable() {
        let partition = Partition::from_numbers(1, vec![1.0], Target::Classes(vec![3]));
        let bytes = partition.to_bytes(None);
        let text = r#"{"numbers":{"dtype":"F32","shape":[1,1],"data_offsets":[0,4]},"target":{"dtype":"I32","shape":[1],"data_offsets":[4,8]}}"#;
        let length = (text.len() + 8).next_multiple_of(64) - 8;
        let expected = [
            &(length as u64).to_le_bytes()[..],
            text.as_bytes(),
            &vec![b' '; length - text.len()],
            b"\x00\x00\x80\x3f\x03\x00\x00\x00",
        ];
        assert_eq!(bytes, expected.concat());
    }
}
