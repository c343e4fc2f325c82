"""What `wallaby.run` answers about a study, and how results move between it and Optuna."""

import contextlib
import time

import optuna
import pytest

import wallaby


@pytest.fixture(autouse=True)
def own_folder(tmp_path):
    with contextlib.chdir(tmp_path):
        yield


def spiky(trial):
    x = trial.suggest_float("x", 0, 1)
    trial.suggest_categorical("unused", ["a", "b"])
    for step, factor in enumerate([1, 0.5, 30 if x < 0.01 else 0.4]):
        trial.report(factor * (x + 0.01), step)
        if trial.should_prune():
            raise optuna.TrialPruned()
    return 100 + x


def test_every_view_names_the_same_winner_and_one_spike_does_not_prune_it():
    first = [{"x": 0.1 + at / 10} for at in range(5)] + [{"x": 0.0}]
    study = wallaby.run(spiky, trials=24, settings={"search.first": first}, sampler="random")
    copy = study.to_optuna()
    assert (study.best.trial, study.best.value) == (5, 100) == (copy.best_trial.number, copy.best_value)
    assert (study.trials.trial[0], list(study.pareto_front.trial)) == (5, [5])
    assert {trial.state.name for trial in copy.trials} == {"COMPLETE", "PRUNED"}
    assert list(study.metrics(5).value) == list(copy.trials[5].intermediate_values.values()) == [0.01, 0.005, 0.3]
    assert copy.trials[5].distributions["x"] == optuna.distributions.FloatDistribution(0, 1)
    assert next(iter(study.importances)) == "x" and study.importance_errors.keys() == {"x", "unused"}
    with pytest.raises(KeyError, match="no trial 99"):
        study.metrics(99)


def needle(trial):
    kind = trial.suggest_categorical("kind", [False, True, "none"])
    return (trial.suggest_float("x", 0, 100) - 70) ** 2 + 1000 * (kind is not True)


@pytest.mark.parametrize("as_table", [False, True])
def test_an_optuna_study_warm_starts_a_define_by_run_study(as_table):
    prior = optuna.create_study(sampler=optuna.samplers.RandomSampler(seed=0))
    prior.optimize(needle, n_trials=40)
    known = prior.trials_dataframe() if as_table else prior
    study = wallaby.run(needle, trials=5, settings={"search.known": [known]})
    assert len(study.trials) == 5 and study.best.value < 1


def slow(config):
    time.sleep(0.3)
    return config["x"]


def test_a_timeout_ends_the_study():
    study = wallaby.run(slow, space={"x": dict(low=0, high=1.0)}, metric="loss", trials=5000, timeout=8)
    assert 0 < len(study.trials) < 5000


def test_names_of_other_tools_point_to_ours_and_errors_carry_their_exit_code():
    with pytest.raises(TypeError, match="no argument 'num_samples': use trials="):
        wallaby.run(needle, num_samples=3)
    with pytest.raises(AttributeError, match="use best.config"):
        _ = wallaby.Study("anything").best_params
    with pytest.raises(AttributeError, match="import wallaby.optuna as optuna"):
        _ = wallaby.create_study
    for arguments, code in [({"sampler": "magic"}, 3), ({"trials": 1}, 9)]:
        with pytest.raises(wallaby.StudyFailed) as caught:
            wallaby.run(lambda trial: 1 / 0, **arguments)
        assert caught.value.exit_code == code
