//! Tests that blobs which only the mirror has are downloaded where they are needed, and urgent ones first.

use super::*;
use crate::cluster::message::Origin;
use crate::engine::MirroredBlobs;
use crate::record::Pause;

const BYTES: u64 = 40 << 20;

/// New nodes with the journal of an ended and a running study, and the mirror of their blobs.
struct Restored {
    cluster: TestCluster,
    mirror: MirroredBlobs,
    ended: StudyId,
    running: StudyId,
}

impl Restored {
    fn new() -> Self {
        let mut cluster = TestCluster::new(3);
        let ended = cluster.submit("ended", 12, 2, DEFAULT_PRIORITY);
        cluster.finish();
        let running = cluster.submit("running", 3, 3, DEFAULT_PRIORITY);
        for _ in 0..14 {
            cluster.step_with(|_, output| output.millis = 60_000);
        }
        let blobs = cluster.nodes.values().flat_map(|node| &node.blobs);
        let mirror = blobs.map(|blob| (*blob, BYTES)).collect::<BTreeMap<_, _>>().into();
        let now = Timestamp(cluster.now);
        cluster.nodes.clear();
        cluster.units.clear();
        cluster.coordinator = Coordinator::new(&cluster.catalog, Term(2), CLASS, 2, now);
        cluster.coordinator.observe_mirror(now, None, None);
        (4..=6).for_each(|id| cluster.join(NodeId(id)));
        Self { cluster, mirror, ended, running }
    }

    /// Lets a second pass. Returns the downloads that have been ordered.
    fn second(&mut self, is_known: bool) -> Vec<(NodeId, Digest)> {
        self.cluster.wait(1_000);
        let (now, blobs) = (Timestamp(self.cluster.now), is_known.then(|| self.mirror.clone()));
        self.cluster.coordinator.observe_mirror(now, blobs, None);
        self.cluster.apply_commands();
        std::mem::take(&mut self.cluster.downloads)
    }

    /// Runs for some seconds. A download fails if `error` names a reason. Returns those that succeeded.
    fn run(
        &mut self,
        seconds: u32,
        error: impl Fn(&Digest) -> Option<&'static str>,
    ) -> Vec<(NodeId, Digest)> {
        let mut arrived = Vec::new();
        for _ in 0..seconds {
            for (node, blob) in self.second(true) {
                if let Some(why) = error(&blob) {
                    self.cluster.send(ClusterEvent::Missed { node, blob, why: why.to_owned() });
                } else {
                    self.cluster.nodes.get_mut(&node).unwrap().blobs.insert(blob);
                    self.cluster.send_arrival(node, blob);
                    arrived.push((node, blob));
                }
            }
            while self.cluster.nodes.values().any(|node| !node.assigned.is_empty()) {
                self.cluster.step();
            }
        }
        arrived
    }

    fn study(&self) -> &Study {
        &self.cluster.catalog.study(self.running).unwrap().study
    }

    /// The units that the study has taken beyond those of an undisturbed run.
    fn repeated_units(&self) -> u64 {
        assert!(self.cluster.ended());
        assert_eq!(self.cluster.last_checkpoints(self.running), baseline_checkpoints(3, 3));
        self.study().commits - 3 * 2 * 4
    }
}

#[test]
fn training_goes_first_and_the_rest_is_spread_over_the_nodes() {
    let mut restored = Restored::new();
    let studies = &restored.cluster.coordinator.studies;
    let [stored, live] =
        [restored.ended, restored.running].map(|id| studies.get(id).unwrap().blobs());
    let first = restored.run(6, |_| None);
    assert!(first.iter().all(|(_, blob)| live.contains(blob)));
    assert_eq!(restored.repeated_units(), 0);
    let rest = restored.run(30, |_| None);
    assert!(stored.iter().all(|blob| !restored.cluster.coordinator.holders(blob).is_empty()));
    for node in restored.cluster.nodes.keys() {
        let own = rest.iter().filter(|(other, _)| other == node).count();
        assert!(own >= rest.len() / 4, "{own} of {}", rest.len());
    }
    let all: BTreeSet<_> = first.iter().chain(&rest).map(|(_, blob)| blob).collect();
    assert_eq!(all.len(), first.len() + rest.len(), "each is downloaded once");
}

#[test]
fn nothing_rolls_back_or_pauses_while_the_index_is_read() {
    let mut restored = Restored::new();
    for _ in 0..19 {
        assert_eq!(restored.second(false), []);
    }
    assert_eq!(restored.study().phase, Phase::Running);
    restored.run(30, |_| None);
    assert_eq!(restored.repeated_units(), 0);
}

#[test]
fn an_outage_is_said_and_costs_no_progress() {
    let mut restored = Restored::new();
    restored.run(40, |_| Some("timed out"));
    let Phase::Paused(Pause::DataLost(why)) = &restored.study().phase else { panic!() };
    assert!(why.contains("the mirror cannot be read") && why.contains("timed out"), "{why}");
    restored.run(60, |_| None);
    assert_eq!(restored.repeated_units(), 0);
}

#[test]
fn a_failing_checkpoint_is_awaited_only_as_long_as_its_training_took() {
    let mut restored = Restored::new();
    let data = restored.cluster.coordinator.studies.get(restored.running).unwrap().data();
    let data: BTreeSet<Digest> = data.copied().collect();
    let error = |blob: &Digest| (!data.contains(blob)).then_some("timed out");
    restored.run(100, error);
    assert!(restored.cluster.units.is_empty());
    restored.run(400, error);
    assert!(restored.repeated_units() > 0);
}

#[test]
fn a_trial_whose_checkpoint_is_corrupt_continues_from_the_one_before() {
    let mut restored = Restored::new();
    let newest = restored.study().trials[0].newest().unwrap().state;
    restored.run(30, |blob| (*blob == newest).then_some(Origin::CORRUPT_IN_MIRROR));
    assert!((1..=2).contains(&restored.repeated_units()));
}
