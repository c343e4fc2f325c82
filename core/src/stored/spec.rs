//! Reads and writes a study's specification as release 0.6 does.
//!
//! Up to format 11, a specification has a flag for each behaviour that some release introduced. Today these
//! behaviours follow from the rest of it. A specification that lacks one is converted on reading. The flags
//! are still written, because a node of protocol 14 takes a missing one for the earlier behaviour.

use crate::policy::Auto;
use crate::program::ProgramSpec;
use crate::spec::{Inputs, Known, PolicyKind, SamplerKind, Spec};
use crate::workload::{ProgramKind, Workload};
use minicbor::decode::Error as DecodeError;
use minicbor::encode::{Error as EncodeError, Write};
use minicbor::{Decoder, Encoder};

/// Indices of the fields of [`Spec`]. Only format 12 has the last one.
const SEARCH: usize = 3;
const PROGRAM: usize = 11;
const CONVERTED: usize = 18;

/// The CBOR encodings of `null` and `true`.
const NULL: &[u8] = &[0xf6];
const TRUE: &[u8] = &[0xf5];

/// A flag: the field indices that lead to it, and whether release 0.6 sets it in a new study.
type Flag = (&'static [usize], fn(&Spec) -> bool);

const FLAGS: [Flag; 10] = [
    // Pruning by Pareto front.
    (&[SEARCH, 10], |spec| !spec.others.is_empty() && spec.search.policy != PolicyKind::None),
    // Expected hypervolume improvement.
    (&[SEARCH, 12], |spec| spec.others.len() == 1 && may_use_gp(spec)),
    // Optuna's median rule.
    (&[SEARCH, 13], |spec| spec.others.is_empty() && is_median(spec) && spec.dynamic().is_some()),
    (&[SEARCH, 14], searches_in_parallel),
    // A printed metric has one source.
    (&[PROGRAM, 5], |spec| {
        let command = ProgramKind::Command.setting();
        spec.program.is_some() && spec.models.0.iter().any(|model| model.contains_key(command))
    }),
    // Resuming by step, snapshots, and the trial contract.
    (&[PROGRAM, 7], keeps_slots),
    (&[PROGRAM, 8], keeps_slots),
    (&[PROGRAM, 14], keeps_slots),
    // A class's complete state.
    (&[PROGRAM, 11], |spec| spec.workload() == Workload::Program(ProgramKind::Class)),
    // The tuned kernels.
    (&[16], Spec::trains_networks),
];

fn keeps_slots(spec: &Spec) -> bool {
    spec.workload().keeps_slots()
}

fn is_median(spec: &Spec) -> bool {
    matches!(spec.search.policy, PolicyKind::Median { .. })
}

fn may_use_gp(spec: &Spec) -> bool {
    spec.search.sampler == SamplerKind::Gp || spec.dynamic().is_some_and(|it| it.chooses_sampler)
}

fn searches_in_parallel(spec: &Spec) -> bool {
    let search = &spec.search;
    is_median(spec)
        || Auto::of(search.policy).is_some()
        || search.sampler.learns() && search.policy.has_rungs()
        || spec.is_asynchronous()
}

pub(crate) fn encode<C, W: Write>(
    spec: &Spec,
    encoder: &mut Encoder<W>,
    _: &mut C,
) -> Result<(), EncodeError<W::Error>> {
    let mut bytes = minicbor::to_vec(spec).expect("writing to memory cannot fail");
    for (path, _) in FLAGS.iter().filter(|(_, applies)| applies(spec)) {
        bytes = with_flag(&bytes, path);
    }
    encoder.writer_mut().write_all(&bytes).map_err(EncodeError::write)
}

pub(crate) fn decode<C>(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Spec, DecodeError> {
    let start = decoder.position();
    let mut spec: Spec = decoder.decode()?;
    let bytes = &decoder.input()[start..decoder.position()];
    if fields(bytes)?.len() <= CONVERTED {
        let stored = spec.clone();
        convert(&mut spec);
        let lacks_flag =
            FLAGS.iter().any(|(path, applies)| applies(&spec) && !has_flag(bytes, path));
        spec.converted = spec != stored || lacks_flag || lacks_setting(&spec);
    }
    Ok(spec)
}

/// Replaces the settings that today's code cannot follow. What says what the results mean stays as it is.
fn convert(spec: &mut Spec) {
    // Format 2 stored no settings for user code.
    if let Workload::Program(kind) = spec.workload() {
        let keeps_slots = kind.is_process_per_trial();
        spec.program.get_or_insert(ProgramSpec { keeps_slots, ..ProgramSpec::default() });
    }
    // Before format 11, `auto` had these rungs and cohorts, and its trials have no legs.
    let search = &mut spec.search;
    if let (PolicyKind::Auto { min_epochs, cohort }, None) = (search.policy, search.promotion) {
        search.policy = match search.inputs {
            Inputs::Named { .. } => PolicyKind::Halving { min_epochs, eta: 3, cohort },
            Inputs::Arrived => PolicyKind::Asha { min_epochs, eta: 3 },
        };
    }
    // Before format 11, the results of a warm start had no order.
    let is_complete = |known: &Known| known.values.len() == 1 + spec.others.len();
    if search.known_order.is_none()
        && !search.known.is_empty()
        && search.known.iter().all(is_complete)
    {
        let known = std::mem::take(&mut search.known);
        spec.set_known(vec![known]);
    }
}

/// Whether it predates a setting that a new study would have, and whose absence meant another behaviour.
fn lacks_setting(spec: &Spec) -> bool {
    may_use_gp(spec) && spec.search.adaptation.is_none()
        || spec.workload().trains_in_visits() && spec.trains_in_visits.is_none()
}

/// The encoded fields of an encoded struct.
fn fields(bytes: &[u8]) -> Result<Vec<&[u8]>, DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let length = decoder.array()?.ok_or_else(|| DecodeError::message("array without a length"))?;
    let mut fields = Vec::new();
    for _ in 0..length {
        let start = decoder.position();
        decoder.skip()?;
        fields.push(&bytes[start..decoder.position()]);
    }
    Ok(fields)
}

fn has_flag(bytes: &[u8], path: &[usize]) -> bool {
    let field =
        path.iter().try_fold(bytes, |bytes, index| fields(bytes).ok()?.get(*index).copied());
    field == Some(TRUE)
}

fn with_flag(bytes: &[u8], path: &[usize]) -> Vec<u8> {
    let Some((&index, rest)) = path.split_first() else { return TRUE.to_vec() };
    let mut fields = fields(bytes).expect("a flag applies only where its struct is present");
    fields.resize(fields.len().max(index + 1), NULL);
    let field = with_flag(fields[index], rest);
    fields[index] = &field;
    let mut header = Encoder::new(Vec::new());
    header.array(fields.len() as u64).expect("writing to memory cannot fail");
    [header.into_writer(), fields.concat()].concat()
}

#[cfg(test)]
#[path = "spec_tests.rs"]
mod tests;
