//! Contiguous GPU memory, and the grids of threads that kernels are launched with.

use crate::device::activity;
use burn::backend::{Cube, TensorMetadata};
use burn::tensor::{DType, Int, Shape, Tensor};
use burn_cubecl::kernel::into_contiguous;
use burn_cubecl::ops::numeric::zeros;
use burn_cubecl::tensor::CubeTensor;
use cubecl::calculate_cube_count_elemwise;
use cubecl::client::Client;
use cubecl::prelude::{BufferArg, CubeCount, CubeDim};

/// Threads in a workgroup: the most that every WebGPU device allows.
pub(super) const GROUP: usize = 256;

/// A flat, row-major tensor. Clones share its memory.
#[derive(Debug, Clone)]
pub(crate) struct Buffer(CubeTensor);

impl Buffer {
    /// Copies `tensor` only if it is not contiguous.
    pub(super) fn new(tensor: CubeTensor) -> Self {
        let length = tensor.shape().num_elements();
        assert!(u32::try_from(length).is_ok(), "a GPU tensor has {length} values, expected < 2³²");
        let mut flat = Self(into_contiguous(tensor)).shaped([length].into());
        // In a kernel, `len()` is the length of the handle, and CUDA pads even a vector.
        let padding = flat.handle.size_in_used() - (length * flat.dtype.size()) as u64;
        if padding > 0 {
            flat.handle = flat.handle.clone().offset_end(padding);
        }
        Self(flat)
    }

    /// The values of a GPU tensor, without their gradients.
    pub(crate) fn of<const D: usize>(tensor: Tensor<D>) -> Self {
        let tensor = if tensor.device().is_autodiff() { tensor.inner() } else { tensor };
        Self::new(tensor.try_into_primitive::<Cube>().expect("a GPU tensor"))
    }

    /// The values of a GPU tensor, as `i32`.
    pub(super) fn of_ints<const D: usize>(tensor: Tensor<D, Int>) -> Self {
        let tensor = if tensor.device().is_autodiff() { tensor.inner() } else { tensor };
        let tensor = if tensor.dtype() == DType::I32 { tensor } else { tensor.cast(DType::I32) };
        Self::new(tensor.try_into_primitive::<Cube>().expect("a GPU tensor"))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.shape().num_elements()
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }

    pub(crate) fn handle(&self) -> cubecl::server::Handle {
        self.0.handle.clone()
    }

    /// Uninitialised floats on the same device.
    pub(super) fn allocate(&self, length: usize) -> Self {
        let CubeTensor { client, device, .. } = self.0.clone();
        let handle = client.empty(length * size_of::<f32>());
        Self::new(CubeTensor::new_contiguous(client, device, [length].into(), handle, DType::F32))
    }

    /// Stands for a kernel's optional buffer where it has none.
    pub(super) fn placeholder(&self) -> BufferArg {
        self.allocate(1).arg()
    }

    /// Zeros on the same device.
    pub(crate) fn zeros(&self, length: usize) -> Self {
        Self::new(zeros(self.0.device.clone(), [length].into(), DType::F32))
    }

    pub(super) fn arg(&self) -> BufferArg {
        let bytes = (self.len() * self.0.dtype.size()) as u64;
        assert_eq!(self.0.handle.size_in_used(), bytes, "a kernel would read padding as values");
        self.0.clone().into_buffer_arg()
    }

    pub(super) fn shaped(self, shape: Shape) -> CubeTensor {
        let CubeTensor { client, handle, device, dtype, .. } = self.0;
        CubeTensor::new_contiguous(client, device, shape, handle, dtype)
    }

    pub(crate) fn into_tensor<const D: usize>(self, shape: [usize; D]) -> Tensor<D> {
        Tensor::from_primitive::<Cube>(self.shaped(shape.into()))
    }

    /// At least `threads` threads on this device, in whole workgroups.
    pub(super) fn grid(&self, threads: usize) -> Grid {
        let dim = CubeDim::new_1d(GROUP as u32);
        let count = calculate_cube_count_elemwise(self.client(), threads, dim);
        Grid { client: self.client().clone(), count, dim }.looping(1)
    }
}

/// The threads of a launch.
pub(super) struct Grid {
    pub(super) client: Client,
    pub(super) count: CubeCount,
    pub(super) dim: CubeDim,
}

impl Grid {
    /// States how many terms each thread goes through in sequence, for [`activity::record`].
    pub(super) fn looping(self, terms: usize) -> Self {
        activity::update(|activity| activity.longest_loop = activity.longest_loop.max(terms));
        self
    }
}
