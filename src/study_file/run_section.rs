//! `[run]`: how this machine runs the study. Only `order` and `numerics` affect the result.

use super::cloud::{CLOUDS, Cloud};
use super::field::{EnumNames, Field};
use super::memory_size::memory_bytes;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::resources::Selector;
use wallaby_core::spec::{PartitionOrder, Preemptible};
use wallaby_train::DeviceKind;

const SLOTS_MAX: u32 = 1024;

/// The device names. `auto` picks the best available.
pub(crate) const DEVICES: &EnumNames<Option<DeviceKind>> = &[
    ("auto", None),
    ("cpu", Some(DeviceKind::Cpu)),
    ("wgpu", Some(DeviceKind::Wgpu)),
    ("cuda", Some(DeviceKind::Cuda)),
];

/// The names of the partition visit orders.
pub(super) const ORDERS: &EnumNames<PartitionOrder> =
    &[("rotation", PartitionOrder::Rotation), ("free", PartitionOrder::Free)];

/// The values of `numerics`: whether a study mixes classes.
const NUMERICS: &EnumNames<bool> = &[("uniform", false), ("mixed", true)];

/// How a study is run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunSection {
    /// Concurrent units; `None` for the number of cores or GPUs.
    pub slots: Option<u32>,
    /// `None` for the best available device.
    pub device: Option<DeviceKind>,
    /// The order in which a trial visits the partitions.
    pub order: PartitionOrder,
    /// Whether built-in models run on nodes of every numerics class.
    pub mixed_numerics: bool,
    /// Whether slow units get backup attempts on other nodes.
    pub speculative: bool,
    /// Whether its processes give up their slots to other studies of a cluster.
    pub preemptible: Option<Preemptible>,
    /// `resources.labels`, which unlike the rest of its section applies to built-in models too.
    pub selector: Option<Selector>,
    /// The memory budget in bytes; `None` for the system's limit.
    pub memory: Option<u64>,
    /// Whether to write TensorBoard event files.
    pub tensorboard: bool,
    /// The URL to notify when the study ends.
    pub webhook: Option<String>,
    /// Where local runs are mirrored. It is no part of the study, so the canonical form omits it.
    pub mirror: Option<wallaby_mirror::Location>,
    /// The cloud whose preemption notice pauses a local run. The canonical form omits it too.
    pub notice: Option<Cloud>,
}

pub(super) fn check(root: &Table, folder: &str, report: &mut DiagnosticSink) -> RunSection {
    let section = Section::of(root, "run", report);
    section.reject_unknown_keys(report);
    let slots = section.get("slots");
    let device = section.get("device");
    let order = section.get("order");
    let memory = section.get("memory");
    let tensorboard = section.get("tensorboard").and_then(|field| field.boolean(report));
    let webhook = section.get("webhook").and_then(|field| webhook_url(&field, report));
    let numerics = section.get("numerics").and_then(|field| field.enum_value(NUMERICS, report));
    let speculative = section.get("speculative").and_then(|field| field.boolean(report));
    RunSection {
        mixed_numerics: numerics.unwrap_or(false),
        speculative: speculative.unwrap_or(true),
        preemptible: section.get("preemptible").and_then(|field| preemptible(&field, report)),
        selector: super::labels::selector(root, report),
        slots: slots.and_then(|field| field.integer(1..=SLOTS_MAX, report)),
        device: device
            .and_then(|field| field.enum_value(DEVICES, report))
            .unwrap_or(Some(DeviceKind::Cpu)),
        order: order
            .and_then(|field| field.enum_value(ORDERS, report))
            .unwrap_or(PartitionOrder::Rotation),
        memory: memory.and_then(|field| memory_bytes(&field, report)),
        tensorboard: tensorboard.unwrap_or(false),
        webhook,
        notice: section.get("notice").and_then(|field| field.enum_value(CLOUDS, report)),
        mirror: section.get("mirror").and_then(|field| field.mirror(folder.as_ref(), report)),
    }
}

fn preemptible(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<Preemptible> {
    match &field.node.content {
        NodeValue::Bool(is_allowed) => is_allowed.then_some(Preemptible::Stated),
        NodeValue::Text(text) if text == "auto" => Some(Preemptible::Observed),
        _ => {
            field.reject("expected true, false or \"auto\"", report);
            None
        }
    }
}

fn webhook_url(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let expected = "expected a URL that starts with https:// or http://";
    let address = field.text(expected, report)?;
    if !address.starts_with("https://") && !address.starts_with("http://") {
        field.reject(expected, report);
        return None;
    }
    Some(address.to_owned())
}
