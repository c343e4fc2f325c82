"""`wallaby.optuna` behaves as Optuna does, which these tests run beside it."""

import concurrent.futures
import contextlib
import io
import math
import os
import pickle
import random
import threading
import warnings

import numpy
import optuna as real
import pandas
import pytest

import wallaby
import wallaby.optuna as ours
from wallaby._study.prior_results import table_of

State = ours.trial.TrialState


@pytest.fixture(autouse=True)
def quiet_folder(tmp_path):
    ours.logging.set_verbosity(ours.logging.ERROR)
    with contextlib.chdir(tmp_path):
        yield
    ours.logging.set_verbosity(ours.logging.INFO)


def bowl(trial):
    return (trial.suggest_float("x", -10, 10) - 2) ** 2


def facts(study):
    return [(int(it.state), it.values, it.params, it.user_attrs, it.intermediate_values) for it in study.trials]


def test_the_objective_runs_in_this_process_and_n_trials_adds_trials():
    seen = []

    def objective(trial):
        seen.append((os.getpid(), threading.get_ident(), trial.number, len(trial.study.trials)))
        return bowl(trial)

    study = ours.create_study(sampler=ours.samplers.TPESampler(seed=1))
    study.optimize(objective, n_trials=30)
    study.optimize(objective, n_trials=30)
    assert seen == [(os.getpid(), threading.get_ident(), number, number + 1) for number in range(60)]
    assert study.best_value == min(trial.value for trial in study.trials) < 0.01
    assert (os.listdir(), ours.create_study().trials) == ([], [])


@pytest.mark.parametrize("name", ["TPE", "GP", "CmaEs", "NSGAII", "QMC", "Random"])
def test_a_seed_repeats_a_search_and_no_seed_does_not(name):
    def points(seed):
        study = ours.create_study(sampler=getattr(ours.samplers, f"{name}Sampler")(seed=seed))
        study.optimize(bowl, n_trials=14)
        return [trial.params["x"] for trial in study.trials]

    assert points(5) == points(5) != points(6)
    assert points(None) != points(None)


PRUNERS = {
    "median": lambda it: it.MedianPruner(),
    "late median": lambda it: it.MedianPruner(2, 4, 5, n_min_trials=3),
    "percentile": lambda it: it.PercentilePruner(25.0, n_startup_trials=3),
    "halving": lambda it: it.SuccessiveHalvingPruner(),
    "bootstrapped halving": lambda it: it.SuccessiveHalvingPruner(2, 2, 1, 2),
    "hyperband": lambda it: it.HyperbandPruner(),
    "bounded hyperband": lambda it: it.HyperbandPruner(2, 20, 2),
    "threshold": lambda it: it.ThresholdPruner(0.2, 1.6, n_warmup_steps=2, interval_steps=3),
    "patient": lambda it: it.PatientPruner(it.MedianPruner(), 1, 0.01),
    "only patient": lambda it: it.PatientPruner(None, 2),
    "wilcoxon": lambda it: it.WilcoxonPruner(),
}


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("direction", ["minimize", "maximize"])
@pytest.mark.parametrize("name", PRUNERS)
def test_a_pruner_prunes_the_trials_that_optunas_does_at_the_same_steps(name, direction):
    # With ties, SciPy's signed-rank test tries every permutation.
    digits = 9 if name == "wilcoxon" else 1

    def objective(trial):
        rng = random.Random(trial.number)
        level = rng.random()
        for step in range(0, 24, rng.choice([1, 2, 3])):
            trial.report(math.nan if rng.random() < 0.01 else round(level + rng.random(), digits), step)
            if trial.should_prune():
                raise real.TrialPruned()
        return level

    studies = []
    # These pruners of Optuna's use the study's storage.
    mixed = [(ours, real.pruners)] if "halving" in name or "hyperband" in name else []
    for module, pruners in [(ours, ours.pruners), (real, real.pruners), *mixed]:
        pruner, storage = PRUNERS[name](pruners), module.storages.InMemoryStorage()
        studies.append(module.create_study(study_name="s", storage=storage, pruner=pruner, direction=direction))
        studies[-1].optimize(objective, n_trials=40)
    assert len({repr(facts(study)) for study in studies}) == 1
    assert {trial.state for trial in studies[0].trials} == {State.COMPLETE, State.PRUNED}


@pytest.mark.filterwarnings("ignore")
def test_results_errors_and_callbacks_end_trials_as_in_optuna():
    results = [
        1,
        math.inf,
        math.nan,
        None,
        [2.0],
        [1, 2],
        {"a": 1},
        KeyError("caught"),
        0.5,
        7,
        ZeroDivisionError(),
    ]

    def objective(trial):
        trial.set_user_attr("kind", type(results[trial.number]).__name__)
        trial.report(trial.suggest_int("n", trial.number, trial.number), 10)
        if isinstance(results[trial.number], Exception):
            raise results[trial.number]
        return results[trial.number]

    outcomes = []
    for module in (ours, real):
        study, called = module.create_study(), []
        callbacks = [lambda _, it, called=called: called.append(it.number), module.study.MaxTrialsCallback(4)]
        study.optimize(objective, catch=KeyError, callbacks=callbacks)
        with pytest.raises(ZeroDivisionError):
            study.optimize(objective, n_trials=5)
        study.optimize(objective, timeout=0)
        study.enqueue_trial({"n": 3}, user_attrs={"why": "test"})
        study.enqueue_trial({"n": 3}, skip_if_exists=True)
        table = study.trials_dataframe().drop(columns=["datetime_start", "datetime_complete", "duration"])
        outcomes.append((facts(study), called, study.best_trial.number, table.to_csv()))
    assert outcomes[0] == outcomes[1]


def test_ask_and_tell_keep_several_trials_open_and_reject_a_second_result():
    study = ours.create_study(directions=["minimize", "maximize"])
    space = {"x": real.distributions.IntDistribution(0, 100, step=10)}
    trials = [study.ask(space) for _ in range(4)]
    for trial, values in zip(reversed(trials), ([1, 1], [2, 3], [2, 2], [1, 1])):
        assert study.tell(trial.number, values).values == values
    assert [trial.number for trial in study.best_trials] == [0, 2, 3]
    assert list(study.trials_dataframe(("number", "value")).columns) == ["number", "values_0", "values_1"]
    with pytest.raises(ValueError, match="trial 0 is COMPLETE already"):
        study.tell(trials[0], [0, 9])
    with pytest.raises(real.exceptions.UpdateFinishedTrialError):
        trials[0].suggest_float("y", 0, 1)
    with pytest.raises(RuntimeError, match="use best_trials"):
        _ = study.best_params


def test_choices_and_attributes_stay_the_objects_that_they_are():
    choices, model = [int, (64, 32), None, 1, 1.0, True, {"a": 1}], object()
    study = ours.create_study(sampler=ours.samplers.GridSampler({"choice": choices, "n": [1, 9]}))
    study.enqueue_trial({"choice": int, "n": 5})

    def objective(trial):
        trial.set_user_attr("model", model)
        return trial.suggest_int("n", 1, 9) + (trial.suggest_categorical("choice", choices) is not int)

    study.optimize(objective)
    assert len({repr(trial.params) for trial in study.trials}) == len(study.trials) == 15
    assert study.best_params == {"choice": int, "n": 1}
    assert study.get_trials(deepcopy=False)[3].user_attrs["model"] is model
    assert objective(ours.trial.FixedTrial(study.best_params)) == objective(study.best_trial) == 1


def test_brute_force_visits_each_branch_once():
    def objective(trial):
        if trial.suggest_categorical("kind", ["int", "float"]) == "float":
            return trial.suggest_float("x", 0, 0.3, step=0.1)
        return trial.suggest_int("b", trial.suggest_int("a", 1, 3), 3)

    study = ours.create_study(sampler=ours.samplers.BruteForceSampler())
    study.optimize(objective)
    assert len({repr(trial.params) for trial in study.trials}) == len(study.trials) == 4 + 6


@pytest.mark.parametrize("by_function", [False, True])
def test_the_best_trial_is_feasible_and_the_command_line_names_the_same(by_function):
    def objective(trial):
        x = trial.suggest_float("x", 0, 1)
        trial.report(-x, 0)
        if not by_function:
            trial.set_constraint("high enough", 0.6 - x)
        return x

    constraints = (lambda trial: [0.6 - trial.params["x"]]) if by_function else None
    study = ours.create_study(
        study_name="bounded", sampler=ours.samplers.GPSampler(seed=0, constraints_func=constraints)
    )
    study.optimize(objective, n_trials=30)
    assert 0.6 <= study.best_value < 0.65
    assert wallaby.Study(study.path).best.trial == study.best_trial.number == study.to_optuna().best_trial.number


def test_threads_run_trials_at_the_same_time():
    barrier = threading.Barrier(3, timeout=60)
    study = ours.create_study()
    study.optimize(lambda trial: bowl(trial) + 0 * barrier.wait(), n_trials=12, n_jobs=3)
    assert [trial.state for trial in study.trials] == [State.COMPLETE] * 12


def test_a_pickled_study_and_one_of_many_continue():
    studies = [ours.create_study() for _ in range(20)]
    for _ in range(2):
        for study in studies:
            study.optimize(bowl, n_trials=2)
    twin = pickle.loads(pickle.dumps(studies[0]))
    twin.optimize(bowl, n_trials=40)
    assert twin.trials[:4] == studies[0].trials and twin.best_value < 0.01


@pytest.mark.filterwarnings("ignore")
def test_optunas_own_samplers_pruners_plots_and_artifacts_take_our_objects(tmp_path):
    store = ours.artifacts.FileSystemArtifactStore(tmp_path)
    (tmp_path / "note.txt").write_text("hello")

    def objective(trial):
        ours.artifacts.upload_artifact(artifact_store=store, file_path="note.txt", study_or_trial=trial)
        value = bowl(trial) + trial.suggest_categorical("offset", [0, 1])
        for step in range(3):
            trial.report(value, step)
        return value + trial.should_prune()

    def search(module):
        sampler, pruner = real.samplers.TPESampler(seed=3), real.pruners.SuccessiveHalvingPruner()
        study = module.create_study(sampler=sampler, pruner=pruner)
        study.optimize(objective, n_trials=20)
        return study

    study = search(ours)
    assert facts(study) == facts(search(real)) == facts(study.to_optuna())
    (artifact,) = ours.artifacts.get_all_artifact_meta(study.best_trial, storage=study._storage)
    assert artifact.filename == "note.txt"
    for plot in ("optimization_history", "slice", "contour", "parallel_coordinate", "edf", "timeline", "rank"):
        assert getattr(ours.visualization.matplotlib, f"plot_{plot}")(study) is not None


def test_what_is_not_supported_is_named_with_an_alternative():
    with pytest.raises(
        NotImplementedError, match=r"storage postgresql is not supported.*WallabySampler"
    ) as caught:
        ours.create_study(storage="postgresql://me:secret@127.0.0.1/db")
    assert "secret" not in str(caught.value)
    with pytest.raises(AttributeError, match="GrpcStorageProxy is not supported.*WallabySampler"):
        _ = ours.storages.GrpcStorageProxy
    with pytest.warns(UserWarning, match="TPESampler ignores n_ei_candidates"):
        ours.samplers.TPESampler(n_ei_candidates=5)
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        ours.samplers.TPESampler(multivariate=True, constant_liar=True)
    with pytest.raises(TypeError, match="no argument 'sead'"):
        ours.samplers.TPESampler(sead=1)


def test_a_library_that_creates_its_own_study_gets_ours():
    with ours.intercept() as studies:
        real.create_study(direction="maximize").optimize(bowl, n_trials=3)
    assert type(studies[0]) is ours.Study and len(studies[0].trials) == 3
    assert type(real.create_study()) is real.Study


def three_of_four(trial):
    a, b, c, _ = (trial.suggest_float(name, -1, 1) for name in ["a", "b", "c", "unused"])
    return 10 * a * a + 3 * b * b + c * c


def test_importances_are_the_shares_of_the_variance_or_come_with_a_warning():
    study = ours.create_study()
    study.optimize(three_of_four, n_trials=5)
    with pytest.warns(UserWarning, match="uncertain.*too few trials: 5 have a result, and it needs 12"):
        assert sum(ours.importance.get_param_importances(study).values()) == pytest.approx(1)
    study.optimize(three_of_four, n_trials=55)
    shares = ours.importance.get_param_importances(study)
    assert shares == pytest.approx({"a": 0.909, "b": 0.082, "c": 0.009, "unused": 0}, abs=0.05)
    by_target = ours.importance.get_param_importances(study, target=lambda trial: trial.params["unused"])
    assert next(iter(by_target.items())) == ("unused", pytest.approx(1, abs=0.01))


def reloaded(study):
    """As another process sees it."""
    study._client.detach()
    return ours.load_study(study_name=study.study_name)


def with_open_trials(module, **arguments):
    study, space = module.create_study(**arguments), {"x": module.distributions.FloatDistribution(-10, 10)}
    study.ask()
    for x in (1.0, 2.0):
        study.enqueue_trial({"x": x}, user_attrs={"x": x})
        study.add_trial(module.create_trial(params={"x": -x}, distributions=space, value=-x))
    study.enqueue_trial({"x": 3.0})
    return study


def test_waiting_and_running_trials_keep_their_numbers_also_in_copies():
    theirs = with_open_trials(real, study_name="s", storage="sqlite:///theirs.db")
    studies = [with_open_trials(ours), with_open_trials(ours, study_name="s", storage="sqlite:///a.db")]
    ours.copy_study(from_study_name="s", from_storage="sqlite:///a.db", to_storage="sqlite:///b.db")
    studies += [ours.load_study(study_name="s", storage=f"sqlite:///{name}.db") for name in ("b", "theirs")]
    studies += [pickle.loads(pickle.dumps(studies[0])), studies[0].to_optuna(), ours.create_study()]
    studies[-1].add_trials(theirs.trials)
    before = facts(theirs)
    theirs.optimize(bowl, n_trials=3)
    for study in studies:
        assert facts(study) == before
        with pytest.raises(ValueError, match="WAITING"):
            study.tell(1, 0.0)
        study.optimize(bowl, n_trials=3)
        assert facts(study) == facts(theirs)
    studies[1].tell(0, 9.0)
    folder = studies[1].path
    studies[1]._client.detach()
    assert wallaby.Study(folder).best.trial == theirs.best_trial.number == 4


@pytest.mark.filterwarnings("error")
def test_numpy_values_are_stored_as_numbers_and_lists():
    buffer = numpy.zeros(2)
    attributes = {
        "scalars": [numpy.float32(0.5), numpy.int64(3), numpy.bool_(True), numpy.longdouble(2), numpy.array(4)],
        "counts": {numpy.int64(1): numpy.eye(2, dtype=int), numpy.str_("a"): numpy.float64("inf")},
    }
    expected = {"scalars": [0.5, 3, True, 2.0, 4], "counts": {"1": [[1, 0], [0, 1]], "a": math.inf}}

    def objective(trial):
        buffer[:] = trial.number
        for key, value in {**attributes, "buffer": buffer}.items():
            trial.set_user_attr(key, value)
        trial.suggest_categorical("n", numpy.arange(3))
        trial.suggest_categorical("limit", numpy.array([1, math.inf], dtype="float32"))
        trial.suggest_categorical("shape", numpy.array([[1, 2], [3, 4]]))
        return numpy.float32(0.25)

    study, in_memory = ours.create_study(study_name="stored"), ours.create_study()
    for it in (study, study, in_memory):
        it.enqueue_trial({"n": numpy.int64(2), "limit": numpy.inf, "shape": numpy.array([3, 4])})
        it.enqueue_trial({"n": 2, "limit": math.inf, "shape": numpy.array([3, 4])}, skip_if_exists=True)
        it.optimize(objective, n_trials=1)
    assert [trial.user_attrs["buffer"].tolist() for trial in study.trials] == [[0, 0], [1, 1]]
    study.add_trials(in_memory.trials)
    params = {"n": 2, "limit": math.inf, "shape": (3, 4)}
    assert repr(facts(reloaded(study))) == repr(
        [(1, [0.25], params, {**expected, "buffer": [at, at]}, {}) for at in (0.0, 1.0, 0.0)]
    )
    assert in_memory.to_optuna("sqlite:///copy.db").trials[0].user_attrs == {**expected, "buffer": [0, 0]}


def test_a_sampler_is_named_as_what_runs():
    class Middle(ours.samplers.RandomSampler):
        def sample_independent(self, study, trial, param_name, param_distribution):
            return 0.0

    with pytest.warns(UserWarning, match="NSGAIIISampler runs NSGA-II"):
        samplers = {"nsga2": ours.samplers.NSGAIIISampler()}
    samplers.update({"tpe": ours.samplers.TPESampler(), "optuna.TPESampler": real.samplers.TPESampler()})
    for name, sampler in {"auto": None, **samplers, "Middle": Middle()}.items():
        study = ours.create_study(study_name="named", sampler=sampler)
        study.optimize(bowl, n_trials=1)
        folder = study.path
        study._client.detach()
        assert f'["sampler","{name}"]' in (folder / "report.html").read_text()
    assert study.best_params == {"x": 0.0}
    assert str(ours.create_study().sampler) == "AutoSampler"


def test_a_pruned_trial_has_its_constraints_and_an_interrupted_constraint_fails_the_trial():
    def constraints(trial):
        if trial.number:
            raise KeyboardInterrupt
        return numpy.array([1], dtype="float32")

    study = ours.create_study(sampler=ours.samplers.TPESampler(constraints_func=constraints))
    assert study.tell(study.ask(), state=State.PRUNED).constraints == {"0": 1}
    with pytest.raises(KeyboardInterrupt):
        study.optimize(bowl, n_trials=1)
    assert study.trials[1].state == State.FAIL


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("attrs", [("number", "value", "duration", "params", "state"), ("value", "params")])
@pytest.mark.parametrize("count", [1, 2])
def test_a_table_with_two_header_rows_warm_starts_as_the_flat_one(attrs, count):
    prior = real.create_study(directions=["minimize"] * count)
    prior.optimize(lambda trial: [bowl(trial) + trial.suggest_int("n", 0, 9)] * count, n_trials=4)
    flat, table = prior.trials_dataframe(attrs), prior.trials_dataframe(attrs, multi_index=True)
    table.to_csv("prior.csv")
    flat.to_csv("flat.csv")
    assert table_of("flat.csv") is None
    columns = [name for name in flat if name != "duration"]
    read_back = [pandas.read_csv("prior.csv", header=[0, 1], index_col=0), pandas.read_csv("prior.csv")]
    for source in (table, "prior.csv", *read_back):
        found = pandas.read_csv(io.BytesIO(table_of(source)))
        pandas.testing.assert_frame_equal(found[columns], flat[columns], check_dtype=False)


def test_a_file_with_two_header_rows_warm_starts_a_run():
    prior = real.create_study(sampler=real.samplers.RandomSampler(seed=0))
    prior.optimize(bowl, n_trials=30)
    prior.trials_dataframe(multi_index=True).to_csv("prior.csv")
    assert wallaby.run(bowl, trials=3, settings={"search.known": ["prior.csv"]}).best.value < 0.01


def test_exceptions_and_enums_are_optunas_and_distributions_equal_its():
    assert wallaby.TrialPruned is ours.TrialPruned is real.TrialPruned
    assert all(getattr(ours.exceptions, it) is getattr(real.exceptions, it) for it in ours.exceptions.__all__)
    assert (ours.trial.TrialState, ours.study.StudyDirection) == (real.trial.TrialState, real.study.StudyDirection)
    assert real.distributions.IntDistribution(1, 9) == ours.distributions.IntDistribution(1, 9)


def test_a_name_without_a_storage_continues_with_a_warning():
    ours.create_study(study_name="again", load_if_exists=True).optimize(bowl, n_trials=2)
    with pytest.warns(UserWarning, match="'again' continues with the 2 trials.*Optuna starts afresh"):
        assert len(ours.create_study(study_name="again", load_if_exists=True).trials) == 2


@pytest.mark.parametrize("sampler", [ours.samplers.TPESampler, ours.samplers.AutoSampler])
def test_a_narrowed_range_is_searched_within(sampler):
    late = []
    for seed in range(4):
        study = ours.create_study(direction="maximize", sampler=sampler(seed=seed))
        for high, count in [(10, 20), (1, 40)]:
            study.optimize(lambda it, high=high: sum(it.suggest_float(name, 0, high) for name in "ab"), count)
        late += [it.value for it in study.trials[-20:]]
    # Random search has 1 ± 0.05.
    assert sum(late) / len(late) > 1.3


def test_threads_may_each_call_optimize_and_a_changed_type_is_named():
    study, together = ours.create_study(), threading.Barrier(2, timeout=60)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(study.optimize, [lambda it: together.wait() + it.suggest_int("n", 0, 9)] * 2, [2, 2]))
    assert [it.state.name for it in study.trials] == ["COMPLETE"] * 4
    with pytest.warns(UserWarning, match="'n' has another type.*Optuna raises"):
        study.ask().suggest_float("n", 0, 9)
