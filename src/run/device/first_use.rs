//! Checks a GPU against the CPU before `auto` trusts it. A pass is remembered for this driver and this build.

use super::agreement::Agreement;
use super::attempt;
use super::case::{ALL, Case};
use crate::system::stderr::report;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use wallaby_core::ids::Digest;
use wallaby_train::{DeviceKind, Devices, Registry};

/// Parts of the names of the libraries that compile or run kernels.
const DRIVER_LIBRARIES: [&str; 6] = ["cuda", "nvrtc", "nvidia", "vulkan", "amd", "LLVM"];

/// This process's verdicts. A failure is not stored, since its cause may pass.
static VERDICTS: Mutex<BTreeMap<DeviceKind, bool>> = Mutex::new(BTreeMap::new());

/// Says so, once, if they fail.
pub(super) fn passes(gpus: &Devices) -> bool {
    let mut verdicts = VERDICTS.lock().unwrap_or_else(PoisonError::into_inner);
    *verdicts.entry(gpus.kind()).or_insert_with(|| {
        let (name, kind) = (gpus.first().name().unwrap_or_default(), gpus.kind());
        let folder = wallaby_data::cache_folder().join("checked-gpus");
        let mark = folder.join(identity(gpus).to_string());
        if mark.exists() {
            return true;
        }
        report(&format!("checking {name} against the CPU, once for this driver"));
        if let Some(fault) = first_fault(gpus) {
            report(&format!(
                "built-in models train on the CPU, since {name} fails its check: {fault}; please report the output \
                 of `wallaby bench train --check --device {kind}`"
            ));
            return false;
        }
        // Without a cache, it is checked again.
        let _ = fs::create_dir_all(folder).and_then(|()| fs::write(mark, name));
        true
    })
}

fn first_fault(gpus: &Devices) -> Option<String> {
    let registry = Registry::built_in();
    ALL.iter().filter_map(|name| Case::named(name, &registry)).find_map(|case| {
        let fault = match attempt(|| Agreement::of(&case, gpus)) {
            Err(error) => format!("ends with an error ({error})"),
            Ok(it) if !it.is_close() => {
                format!("has the loss {:.6}, and {:.6} on the CPU", it.gpu_loss, it.cpu_loss)
            }
            Ok(it) if !it.repeats => "gives other weights when it is trained again".to_owned(),
            Ok(_) => return None,
        };
        Some(format!("the network `{}` {fault}", case.name))
    })
}

/// Changes with the GPUs, the kernel, this program and the driver's libraries. Not every backend reports its
/// driver's version, so the files that are loaded stand for it.
fn identity(gpus: &Devices) -> Digest {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let mapped = maps.lines().filter_map(|line| Some(Path::new(&line[line.find('/')?..])));
    let is_driver = |path: &&Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.contains(".so") && DRIVER_LIBRARIES.iter().any(|part| name.contains(part))
    };
    let mut files: BTreeSet<PathBuf> = mapped.filter(is_driver).map(Path::to_owned).collect();
    files.extend(std::env::current_exe());
    let stamp = |path| fs::metadata(path).ok().map(|it| (it.len(), it.modified().ok()));
    let stamps: Vec<_> = files.iter().map(|path| (path, stamp(path))).collect();
    let system = rustix::system::uname();
    // Machines may share a home folder.
    let machine = (system.nodename(), system.release());
    let all = (gpus.kind(), gpus.first().name(), gpus.count(), machine, stamps);
    Digest::of(format!("{all:?}").as_bytes())
}
