"""`WallabySampler` in studies of Optuna itself."""

import itertools
import pickle

import optuna
import pytest
from optuna.testing import pytest_samplers as suite

import wallaby.optuna as ours


class TestSuite(suite.BasicSamplerTestCase, suite.RelativeSamplerTestCase, suite.MultiObjectiveSamplerTestCase):
    @pytest.fixture
    def sampler(self):
        return lambda: ours.WallabySampler(n_startup_trials=1)


def bowl(trial):
    return (trial.suggest_float("x", -5, 5) - 1) ** 2 + trial.suggest_float("y", 1e-3, 1, log=True)


def branches(trial):
    cost = bowl(trial) + (trial.suggest_int("n", 1, 9) if trial.suggest_categorical("deep", [None, "yes"]) else 3)
    for step in range(3):
        trial.report(cost + 3 - step, step)
        if trial.should_prune():
            raise optuna.TrialPruned
    return cost


@pytest.mark.parametrize("objective", [bowl, branches])
def test_it_proposes_what_the_default_does_also_after_pickling(objective):
    default = ours.create_study(sampler=ours.samplers.AutoSampler(seed=3))
    default.optimize(objective, n_trials=30)
    study = optuna.create_study(sampler=ours.WallabySampler(seed=3))
    study.optimize(objective, n_trials=15)
    study = pickle.loads(pickle.dumps(study))
    study.optimize(objective, n_trials=15)
    assert [it.params for it in study.trials] == [it.params for it in default.trials]


def test_workers_with_one_seed_differ_and_see_running_trials():
    def proposals(are_visible):
        where = {"storage": optuna.storages.InMemoryStorage(), "study_name": "a", "load_if_exists": True}
        workers = [optuna.create_study(**where, sampler=ours.WallabySampler(seed=0)) for _ in range(3)]
        workers[0].optimize(bowl, n_trials=12)
        trials = [it.ask() for it in workers]
        if are_visible:
            return [(bowl(it), it.params["x"])[1] for it in trials]
        space = workers[0].trials[0].distributions
        return [
            it.study.sampler.sample_relative(it.study, it.study.trials[it.number], space)["x"] for it in trials
        ]

    seen, blind = proposals(True), proposals(False)
    assert len(set(blind)) == 3
    gaps = [min(abs(a - b) for a, b in itertools.combinations(it, 2)) for it in (seen, blind)]
    assert gaps[0] > gaps[1]


def test_one_sampler_serves_several_studies_threads_and_hyperband():
    sampler = ours.WallabySampler(seed=0)
    for direction, best in [("minimize", 0), ("maximize", 37)]:
        study = optuna.create_study(sampler=sampler, direction=direction, pruner=optuna.pruners.HyperbandPruner())
        study.optimize(bowl, n_trials=10, n_jobs=3)
        study.optimize(bowl, n_trials=25)
        assert study.best_value == pytest.approx(best, abs=1)


def test_the_curves_of_pruned_trials_steer_the_proposals():
    def proposals(create_study, sampler, spike=0.0, offset=0.0):
        def objective(trial):
            cost = bowl(trial)
            for step in range(8):
                # Only a model of curves reads this value: it is neither a trial's last nor its best.
                trial.report(cost + offset + 1 / (step + 1) + spike * (step == 1) * trial.number, step)
                if step == 4 and trial.number % 2:
                    raise optuna.TrialPruned
            return cost + 1 / 8

        study = create_study(sampler=sampler(seed=3))
        study.optimize(objective, n_trials=16)
        return [it.params for it in study.trials]

    plain = proposals(ours.create_study, ours.samplers.AutoSampler)
    changed = proposals(ours.create_study, ours.samplers.AutoSampler, spike=50.0)
    assert plain[:10] == changed[:10] and plain != changed
    assert proposals(optuna.create_study, ours.WallabySampler) == plain
    # These reports are of another metric than the result.
    assert proposals(ours.create_study, ours.samplers.AutoSampler, 0.0, 100.0) == proposals(
        ours.create_study, ours.samplers.AutoSampler, 50.0, 100.0
    )
