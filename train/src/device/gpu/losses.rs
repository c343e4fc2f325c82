//! The running loss of a pass on a GPU.
//!
//! It is read periodically, to notice divergence and to bound how far the host runs ahead. Each
//! read is awaited one period after it was queued, so the GPU never runs out of work.

use crate::UnitError;
use crate::kernels::gpu::buffer::Buffer;
use crate::kernels::gpu::loss;
use crate::optimization::loss::{Criterion, Losses};
use burn::tensor::{Gradients, Tensor};
use cubecl::client::Client;
use std::pin::Pin;
use wallaby_data::Target;

const BATCHES_PER_READ: usize = 64;

type PendingRead<'a> = Pin<Box<dyn Future<Output = Result<f64, UnitError>> + 'a>>;

pub(crate) struct GpuLosses<'a> {
    client: &'a Client,
    /// This period's loss for each row position of a batch.
    totals: Option<Buffer>,
    batches: usize,
    pending: Option<PendingRead<'a>>,
}

impl<'a> GpuLosses<'a> {
    pub(crate) fn new(client: &'a Client) -> Self {
        Self { client, totals: None, batches: 0, pending: None }
    }

    /// Queues the read of this period's loss, and returns that of the previous period.
    fn end_period(&mut self) -> Result<f64, UnitError> {
        let client = self.client;
        let queued = self.totals.take().map(|totals| -> PendingRead<'a> {
            let read = client.read_async(vec![totals.handle()]);
            Box::pin(async move {
                let bytes = read.await.map_err(UnitError::device)?;
                let values = &bytes[0].as_chunks().0[..totals.len()];
                Ok(values.iter().map(|value| f64::from(f32::from_ne_bytes(*value))).sum())
            })
        });
        std::mem::replace(&mut self.pending, queued).map_or(Ok(0.0), cubecl::future::block_on)
    }
}

impl Losses for GpuLosses<'_> {
    fn backward(
        &mut self,
        criterion: &Criterion,
        outputs: Tensor<2>,
        targets: (&Target, &[usize]),
    ) -> Result<(Gradients, f64), UnitError> {
        // No batch of a pass is larger than the one before it.
        let zeros = || Buffer::of(outputs.clone()).zeros(targets.1.len());
        let totals = self.totals.get_or_insert_with(zeros);
        let gradients = loss::backward(criterion, outputs, targets, totals);
        self.batches += 1;
        let is_due = self.batches.is_multiple_of(BATCHES_PER_READ);
        Ok((gradients, if is_due { self.end_period()? } else { 0.0 }))
    }

    fn finish(&mut self) -> Result<f64, UnitError> {
        Ok(self.end_period()? + self.end_period()?)
    }
}
