//! Finds this machine's GPUs without loading a driver, and makes some of them visible to a process.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io::{Read, Seek};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const CUDA: &str = "CUDA_VISIBLE_DEVICES";
const HIP: &str = "HIP_VISIBLE_DEVICES";
/// Applied by ROCm first; the other two then index into what is left.
const ROCR: &str = "ROCR_VISIBLE_DEVICES";

/// A broken driver can hang its tools.
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

/// The GPUs that programs may use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gpus {
    /// Indices or UUIDs.
    pub ids: Vec<String>,
    /// The variable or tool that listed them.
    pub source: &'static str,
}

impl Gpus {
    /// The inherited list if there is one, even an empty one; else what the driver lists.
    pub fn discover() -> Self {
        Self::find(|name| std::env::var(name).ok(), listing)
    }

    /// Whether ROCm has listed them.
    pub fn are_amd(&self) -> bool {
        [HIP, ROCR, "rocminfo"].contains(&self.source)
    }

    /// The models of these GPUs, each once; none if the driver's tool does not list them.
    pub fn models(&self) -> Vec<String> {
        self.models_by(listing)
    }

    fn models_by(&self, run: impl Fn(&[&str]) -> Option<String>) -> Vec<String> {
        let list = |arguments: &[&str]| {
            (!self.ids.is_empty()).then(|| run(arguments)).flatten().unwrap_or_default()
        };
        let (mut models, mut model, mut index) = (BTreeSet::new(), "", 0);
        let lines = if self.are_amd() { list(&["rocminfo"]) } else { list(&["nvidia-smi", "-L"]) };
        for line in lines.lines().map(str::trim) {
            let gpu = line.strip_prefix("GPU ").and_then(|it| it.split_once(": "));
            let is_amd = line.split_whitespace().eq(["Device", "Type:", "GPU"]);
            let name = gpu.and_then(|(_, rest)| rest.split(" (UUID").next());
            model = name.or(line.strip_prefix("Marketing Name:")).map_or(model, str::trim);
            let has_index = gpu.is_some() || is_amd;
            let is_listed = |id: &String| {
                has_index && *id == index.to_string() || line.contains(&format!("(UUID: {id}"))
            };
            models.extend(self.ids.iter().any(is_listed).then(|| model.to_owned()));
            index += usize::from(has_index);
        }
        models.into_iter().collect()
    }

    /// The share of its memory that is free on the GPU at `position`, for a further process. `None` if the
    /// driver's tool does not say.
    pub fn free_share(&self, position: usize) -> Option<f64> {
        const QUERY: &str = "--query-gpu=memory.free,memory.total,compute_mode";
        let id = self.ids.get(position).filter(|_| !self.are_amd())?;
        free_share(&listing(&["nvidia-smi", QUERY, "--format=csv,noheader,nounits", "-i", id])?)
    }

    /// Only the GPU at `position`, modulo their number.
    pub fn only(self, position: usize) -> Self {
        let ids = self.ids.iter().cycle().nth(position).cloned().into_iter().collect();
        Self { ids, ..self }
    }

    fn find(
        variable: impl Fn(&str) -> Option<String>,
        run: impl Fn(&[&str]) -> Option<String>,
    ) -> Self {
        for source in [HIP, CUDA, ROCR] {
            if let Some(list) = variable(source) {
                // As in CUDA, an invalid entry such as -1 or Slurm's NoDevFiles ends the list.
                let is_valid = |id: &&str| {
                    id.parse::<u32>().is_ok() || id.starts_with("GPU-") || id.starts_with("MIG-")
                };
                let ids = list.split(',').map(str::trim).take_while(is_valid);
                return Self { ids: ids.map(str::to_owned).collect(), source };
            }
        }
        let ids = nvidia_ids(&run(&["nvidia-smi", "-L"]).unwrap_or_default());
        if !ids.is_empty() {
            return Self { ids, source: "nvidia-smi" };
        }
        let agents = run(&["rocminfo"]).unwrap_or_default();
        let gpus =
            agents.lines().filter(|line| line.split_whitespace().eq(["Device", "Type:", "GPU"]));
        Self { ids: (0..gpus.count()).map(|index| index.to_string()).collect(), source: "rocminfo" }
    }

    /// The variables that hide all but the GPUs at these positions.
    pub fn variables(&self, positions: &[usize]) -> Vec<(&'static str, String)> {
        let ids = positions.iter().map(|at| self.ids[*at].as_str()).collect::<Vec<_>>().join(",");
        match self.source {
            _ if self.ids.is_empty() => Vec::new(),
            ROCR => {
                let all =
                    (0..positions.len()).map(|at| at.to_string()).collect::<Vec<_>>().join(",");
                vec![(ROCR, ids), (CUDA, all.clone()), (HIP, all)]
            }
            // CUDA's default numbering is not that of nvidia-smi.
            "nvidia-smi" => vec![(CUDA, ids), ("CUDA_DEVICE_ORDER", "PCI_BUS_ID".to_owned())],
            _ => vec![(CUDA, ids.clone()), (HIP, ids)],
        }
    }
}

/// The GPUs of one vendor that the environment leaves visible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VisibleGpus {
    /// The driver's indices. A MIG instance or an unknown UUID has none.
    pub indices: Vec<usize>,
    /// The variable that was applied last.
    pub variable: &'static str,
}

impl VisibleGpus {
    /// As ROCm or else CUDA would apply the variables; `None` if none restricts this vendor.
    pub fn inherited(is_amd: bool) -> Option<Self> {
        Self::find(is_amd, |name| std::env::var(name).ok())
    }

    fn find(is_amd: bool, variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let list = |source: &'static str| {
            let text = variable(source)?;
            let ids = Gpus::find(|name| (name == source).then(|| text.clone()), |_| None).ids;
            let listed = LazyCell::new(|| listing(&["nvidia-smi", "-L"]).unwrap_or_default());
            let index = |id: &String| id.parse().ok().or_else(|| uuid_index(&listed, id));
            Some(Self { indices: ids.iter().filter_map(index).collect(), variable: source })
        };
        if !is_amd {
            return list(CUDA);
        }
        match (list(ROCR), list(HIP).or_else(|| list(CUDA))) {
            (Some(outer), Some(inner)) => {
                let indices = inner.indices.iter().filter_map(|at| outer.indices.get(*at));
                Some(Self { indices: indices.copied().collect(), ..inner })
            }
            (outer, inner) => outer.or(inner),
        }
    }
}

/// A GPU that is partitioned counts as its MIG instances.
fn nvidia_ids(listing: &str) -> Vec<String> {
    let mut ids: Vec<String> = Vec::new();
    for line in listing.lines().map(str::trim) {
        if let Some((index, _)) = line.strip_prefix("GPU ").and_then(|rest| rest.split_once(':')) {
            ids.push(index.to_owned());
        } else if let Some((_, uuid)) = line.split_once("(UUID: ") {
            ids.pop_if(|last| !last.starts_with("MIG-"));
            ids.push(uuid.trim_end_matches(')').to_owned());
        }
    }
    ids
}

/// In an exclusive compute mode, a GPU admits no second process.
fn free_share(row: &str) -> Option<f64> {
    let [free, total, mode] = row.trim().split(", ").collect::<Vec<_>>()[..] else { return None };
    let share = free.parse::<f64>().ok()? / total.parse::<f64>().ok()?;
    Some(if mode == "Default" { share } else { 0.0 })
}

/// The index of the GPU whose UUID starts with `uuid`.
fn uuid_index(listing: &str, uuid: &str) -> Option<usize> {
    let line = listing.lines().find(|line| line.contains(&format!("(UUID: {uuid}")))?;
    line.strip_prefix("GPU ")?.split_once(':')?.0.parse().ok()
}

fn listing(arguments: &[&str]) -> Option<String> {
    let mut file = tempfile::tempfile().ok()?;
    let mut command = Command::new(arguments[0]);
    command.args(&arguments[1..]).stdin(Stdio::null()).stderr(Stdio::null());
    let mut child = command.stdout(file.try_clone().ok()?).spawn().ok()?;
    let started = Instant::now();
    while child.try_wait().ok()?.is_none() {
        if started.elapsed() > LISTING_TIMEOUT {
            child.kill().ok()?;
            return None;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let mut text = String::new();
    file.rewind().and_then(|()| file.read_to_string(&mut text)).ok().map(|_| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inherited(variable: &str, list: &str) -> Gpus {
        Gpus::find(|name| (name == variable).then(|| list.to_owned()), |_| panic!("no discovery"))
    }

    #[test]
    fn only_a_shareable_gpu_has_free_memory() {
        assert_eq!(free_share("6000, 24000, Default\n"), Some(0.25));
        assert_eq!(free_share("24000, 24000, Exclusive_Process\n"), Some(0.0));
        assert_eq!(free_share("[N/A], [N/A], Default\n"), None);
        assert_eq!(free_share("No devices were found\n"), None);
    }

    #[test]
    fn an_inherited_list_is_never_widened() {
        assert_eq!(inherited(CUDA, "3, GPU-ab,-1,5").ids, ["3", "GPU-ab"]);
        assert!(inherited(CUDA, "").ids.is_empty() && inherited(CUDA, "NoDevFiles").ids.is_empty());
        let expected =
            [(ROCR, "6"), (CUDA, "0"), (HIP, "0")].map(|(name, ids)| (name, ids.to_owned()));
        assert_eq!(inherited(ROCR, "4,6").variables(&[1]), expected);
    }

    #[test]
    fn only_the_models_of_the_visible_gpus_are_listed() {
        let nvidia = "GPU 0: Tesla T4 (UUID: GPU-a)\nGPU 1: NVIDIA A100 (UUID: GPU-b)\n  MIG 1g.5gb Device 0: (UUID: MIG-c)";
        let amd = "Marketing Name: EPYC\nDevice Type: CPU\n Marketing Name:  AMD Instinct MI210 \nDevice Type:  GPU";
        let models = |variable, list, text: &str| {
            inherited(variable, list).models_by(|_| Some(text.to_owned()))
        };
        assert_eq!(models(CUDA, "0,GPU-b", nvidia), ["NVIDIA A100", "Tesla T4"]);
        assert_eq!(models(CUDA, "MIG-c", nvidia), ["NVIDIA A100"]);
        assert_eq!(models(HIP, "0", amd), ["AMD Instinct MI210"]);
    }

    #[test]
    fn each_vendor_applies_its_own_variables() {
        let visible = |is_amd, set: &[(&str, &str)]| {
            let variable = |name: &str| Some(set.iter().find(|pair| pair.0 == name)?.1.to_owned());
            VisibleGpus::find(is_amd, variable).map(|visible| visible.indices)
        };
        assert_eq!(visible(true, &[(ROCR, "4,6"), (HIP, "1")]), Some(vec![6]));
        assert_eq!(visible(true, &[(CUDA, "2")]), Some(vec![2]));
        assert_eq!(visible(false, &[(ROCR, "2,3"), (CUDA, "2,3")]), Some(vec![2, 3]));
        assert_eq!(visible(false, &[(HIP, "0")]), None);
    }

    #[test]
    fn the_listings_of_both_drivers_are_read() {
        let listed = |tool: &str, text: &str| {
            Gpus::find(|_| None, |run| (run[0] == tool).then(|| text.to_owned())).ids
        };
        let nvidia = "GPU 0: T4 (UUID: GPU-a)\nGPU 1: A100 (UUID: GPU-b)\n  MIG 1g.5gb Device 0: (UUID: MIG-c)\n  \
                      MIG 1g.5gb Device 1: (UUID: MIG-d)\n";
        assert_eq!(listed("nvidia-smi", nvidia), ["0", "MIG-c", "MIG-d"]);
        assert_eq!(
            ["GPU-b", "MIG-c", "GPU-x"].map(|id| uuid_index(nvidia, id)),
            [Some(1), None, None]
        );
        assert_eq!(listed("rocminfo", " Device Type:  CPU\n Device Type:  GPU\n"), ["0"]);
    }
}
