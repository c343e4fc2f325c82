//! Released items that something else has superseded. Nothing in Wallaby uses them.

use crate::spec::Spec;

impl Spec {
    /// See [`Workload::keeps_slots`](crate::workload::Workload::keeps_slots).
    #[deprecated(since = "0.4.0", note = "use `workload().keeps_slots()`")]
    pub fn keeps_slots(&self) -> bool {
        self.workload().keeps_slots()
    }
}
