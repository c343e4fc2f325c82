//! The behaviours that a study keeps for life, because its results depend on them.

use super::Feature;
use crate::hop::Shuffle;
use crate::program::ProgramSpec;
use crate::spec::{Inputs, PartitionOrder, PolicyKind, SamplerKind, Search, Spec};
use crate::workload::{ProgramKind, Workload};

/// A behaviour that some release has introduced for new studies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Ties in the objective go to the lower validation loss, instead of the earlier result.
    LossBreaksTies,
    /// The sampler has a lag rule, and the GP its smooth prior and a model of failures.
    AdaptiveSampler,
    /// Policies compare all objectives, instead of the first.
    FrontPruning,
    /// The median policy compares a trial's best value, instead of running means.
    MedianOfBest,
    /// The GP maximises the hypervolume of two objectives, instead of scalarising them.
    Hypervolume,
    /// Hyperband's brackets shrink to the budget, instead of being filled one after another.
    ScaledBrackets,
    /// A function's return value is its result, instead of one more epoch.
    ReturnedResult,
    /// A printed metric must come from one series of lines, instead of the last similar line.
    SingleSource,
    /// A restarted program is lined up by its steps. Its folder keeps links, empty folders and
    /// executable bits, and a callback keeps the random generators there.
    ExactResume,
    /// A program's folder is also stored between two epochs, and a large one while the program runs
    /// on. A finished program can train longer, and a NaN before its first value is skipped.
    Snapshots,
    /// `auto` and `median` wait less, and `auto` checks a rung against all later ones. Proposals
    /// allow for running trials, for early failures and for the time that is left.
    ParallelSearch,
    /// Each pass over the partitions has its own order, instead of one cycle.
    ShuffledOrder,
    /// A class's checkpoint has all that training has changed, instead of its state dicts and plain
    /// attributes, and leaves out frozen weights.
    CompleteState,
    /// Built-in networks sum in another order and flush subnormals on the CPU, and recompute the
    /// statistics of batch normalisation after each epoch.
    TunedKernels,
    /// A program's curve and the folder of its failure are recorded, and its length may be left open.
    /// An epoch's checkpoint includes a save that follows its print, also after an earlier one.
    TrialContract,
    /// A unit trains on consecutive partitions of one node, instead of saving after each.
    Visits,
    /// `auto` promotes one trial at a time in either order, and never costs much more than no pruning.
    Promotion,
    /// A model of the learning curves ranks the proposals.
    CurveModel,
    /// A warm start uses an earlier study's order, and its values only if this study reproduces them.
    KnownOrder,
}

use Rule::*;

impl Rule {
    const ALL: [Self; 19] = [
        LossBreaksTies,
        AdaptiveSampler,
        FrontPruning,
        MedianOfBest,
        Hypervolume,
        ScaledBrackets,
        ReturnedResult,
        SingleSource,
        ExactResume,
        Snapshots,
        ParallelSearch,
        ShuffledOrder,
        CompleteState,
        TunedKernels,
        TrialContract,
        Visits,
        Promotion,
        CurveModel,
        KnownOrder,
    ];

    /// What the nodes need for it.
    pub fn feature(self) -> Option<Feature> {
        match self {
            LossBreaksTies | ReturnedResult => None,
            AdaptiveSampler => Some(Feature::AdaptiveSampler),
            FrontPruning => Some(Feature::FrontPruning),
            MedianOfBest => Some(Feature::MedianOfBest),
            Hypervolume => Some(Feature::Hypervolume),
            ScaledBrackets => Some(Feature::ScaledBrackets),
            SingleSource => Some(Feature::SingleSource),
            ExactResume => Some(Feature::ExactResume),
            Snapshots => Some(Feature::Snapshots),
            ParallelSearch => Some(Feature::ParallelSearch),
            ShuffledOrder => Some(Feature::ShuffledOrder),
            CompleteState => Some(Feature::CompleteState),
            TunedKernels => Some(Feature::TunedKernels),
            TrialContract => Some(Feature::TrialContract),
            Visits => Some(Feature::Visits),
            Promotion => Some(Feature::Promotion),
            CurveModel => Some(Feature::CurveModel),
            KnownOrder => Some(Feature::KnownOrder),
        }
    }

    /// What a new study does instead on outdated nodes; `None` if it is rejected there.
    pub fn fallback(self) -> Option<&'static str> {
        match self {
            AdaptiveSampler => Some("this study gets a fixed lag and the earlier sampler"),
            Hypervolume => Some("this study weights its objectives at random"),
            ScaledBrackets => Some("this study fills its brackets one after another"),
            SingleSource => Some("in this study, the last of several similar lines counts"),
            ExactResume => Some(
                "in this study, a restarted program gets only its regular files, and repeated steps may count twice",
            ),
            Snapshots => Some("this study stores a folder only at the end of an epoch"),
            ParallelSearch => {
                Some("this study waits for more results, and does not plan for a deadline")
            }
            ShuffledOrder => Some("this study visits its partitions in a fixed cycle"),
            CompleteState => Some("this study saves only state dicts and plain attributes"),
            TunedKernels => Some("this study trains with the earlier, slower kernels"),
            TrialContract => {
                Some("this study records no curve between epochs, and no files of failed trials")
            }
            Visits => Some("this study saves after every partition"),
            Promotion => Some("this study gets the earlier auto policy, which may train more"),
            CurveModel => Some("this study's sampler does not model learning curves"),
            KnownOrder => Some("this study takes the values of search.known for its own"),
            LossBreaksTies | FrontPruning | MedianOfBest | ReturnedResult => None,
        }
    }
}

/// The rules of one study.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules(u32);

impl Rules {
    /// The rules of a new study. It gets only those that affect it, so that older nodes can run it.
    pub fn for_new(spec: &Spec) -> Self {
        let Search { sampler, policy, .. } = spec.search;
        let objectives = spec.objectives().count();
        let is_median = matches!(policy, PolicyKind::Median { .. });
        let may_use_gp =
            sampler == SamplerKind::Gp || spec.dynamic().is_some_and(|it| it.chooses_sampler);
        let is_command =
            spec.models.0.iter().any(|it| it.contains_key(ProgramKind::Command.setting()));
        // An ask-and-tell study is dynamic and in arrival order too, but its caller decides what runs.
        let is_asynchronous = spec.search.inputs == Inputs::Arrived
            && (spec.dynamic().is_none() || spec.budget.limits_time());
        let is_parallel = is_median
            || matches!(policy, PolicyKind::Auto { .. })
            || sampler.learns() && (policy.has_rungs() || is_asynchronous);
        Self::of(spec)
            .with(ParallelSearch, is_parallel)
            .with(Promotion, matches!(policy, PolicyKind::Auto { .. }))
            .with(FrontPruning, objectives > 1 && policy != PolicyKind::None)
            .with(MedianOfBest, objectives == 1 && is_median && spec.dynamic().is_some())
            .with(Hypervolume, objectives == 2 && may_use_gp)
            .with(SingleSource, is_command && spec.program.is_some())
            .with(ExactResume, spec.workload().keeps_slots())
            .with(Snapshots, spec.workload().keeps_slots())
            .with(TrialContract, spec.workload().keeps_slots())
            .with(
                Visits,
                spec.workload().program_kind().is_some() && spec.workload().uses_workers(),
            )
            .with(CompleteState, spec.workload() == Workload::Program(ProgramKind::Class))
    }

    /// The rules of a new study once its data is partitioned.
    pub fn for_partitions(spec: &Spec, partitions: u32) -> Self {
        let visits = spec.partitions_per_epoch.unwrap_or(partitions).min(partitions);
        let can_shuffle = Shuffle::fits(partitions, visits);
        Self::of(spec).with(ShuffledOrder, can_shuffle && spec.order == PartitionOrder::Rotation)
    }

    /// The rules that a specification stores. See [`crate::study::Study::rules`] for a loaded study.
    pub fn of(spec: &Spec) -> Self {
        Self(Self::of_search(&spec.search).0 | Self::of_program(spec.program.as_ref()).0)
            .with(ShuffledOrder, spec.shuffles_order.is_some())
            .with(TunedKernels, spec.tunes_kernels.is_some())
            .with(Visits, spec.trains_in_visits.is_some())
    }

    /// The part that a sampler can know.
    pub(crate) fn of_search(search: &Search) -> Self {
        Self(0)
            .with(LossBreaksTies, true)
            .with(AdaptiveSampler, search.adaptation.is_some())
            .with(FrontPruning, search.prunes_by_front == Some(true))
            .with(MedianOfBest, search.prunes_by_best == Some(true))
            .with(Hypervolume, search.uses_hypervolume.is_some())
            .with(ParallelSearch, search.is_parallel.is_some())
            .with(Promotion, search.promotion.is_some())
            .with(CurveModel, search.models_curves.is_some())
            .with(KnownOrder, search.known_order.is_some())
            .with(
                ScaledBrackets,
                matches!(search.policy, PolicyKind::Hyperband { trials: Some(_), .. }),
            )
    }

    /// The part that an executor can know.
    pub fn of_program(program: Option<&ProgramSpec>) -> Self {
        Self(0)
            .with(ReturnedResult, program.is_some())
            .with(SingleSource, program.is_some_and(|it| it.single_source == Some(true)))
            .with(ExactResume, program.is_some_and(|it| it.exact_resume == Some(true)))
            .with(Snapshots, program.is_some_and(|it| it.snapshots == Some(true)))
            .with(TrialContract, program.is_some_and(|it| it.trial_contract == Some(true)))
            .with(CompleteState, program.is_some_and(|it| it.complete_state == Some(true)))
    }

    /// Writes the rules into a specification. One with parameters of its own can only be removed.
    pub fn store(self, spec: &mut Spec) {
        let flag = |rule| self.has(rule).then_some(true);
        spec.shuffles_order = flag(ShuffledOrder);
        spec.tunes_kernels = flag(TunedKernels);
        spec.trains_in_visits = flag(Visits);
        let search = &mut spec.search;
        search.adaptation = flag(AdaptiveSampler).and(search.adaptation);
        search.prunes_by_front = flag(FrontPruning);
        search.prunes_by_best = flag(MedianOfBest);
        search.uses_hypervolume = flag(Hypervolume);
        search.is_parallel = flag(ParallelSearch);
        search.promotion = flag(Promotion).map(|_| search.promotion.unwrap_or_default());
        search.models_curves = flag(CurveModel);
        search.known_order = flag(KnownOrder).and(search.known_order.take());
        if let PolicyKind::Hyperband { trials, .. } = &mut search.policy {
            *trials = flag(ScaledBrackets).and(*trials);
        }
        if let Some(program) = &mut spec.program {
            program.single_source = flag(SingleSource);
            program.exact_resume = flag(ExactResume);
            program.snapshots = flag(Snapshots);
            program.complete_state = flag(CompleteState);
            program.trial_contract = flag(TrialContract);
        }
    }

    pub fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u32) != 0
    }

    pub fn with(self, rule: Rule, is_on: bool) -> Self {
        Self(self.0 & !(1 << rule as u32) | (u32::from(is_on) << rule as u32))
    }

    pub fn iter(self) -> impl Iterator<Item = Rule> {
        Rule::ALL.into_iter().filter(move |rule| self.has(*rule))
    }
}
