"""Points the names of Optuna and Ray Tune to ours."""

import functools
from typing import Any, Callable, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])

_OPTUNA = "`import wallaby.optuna as optuna`, which has Optuna's API"

_ARGUMENTS = {
    "trials=": "n_trials num_samples max_trials",
    "timeout=": "time_budget_s",
    "slots=": "n_jobs max_concurrent_trials",
    "direction=, which takes 'minimize', 'maximize' or a list": "directions mode",
    "policy=": "pruner scheduler",
    "sampler=": "search_alg",
    "space=": "config param_space search_space",
    "name=": "study_name",
    "folder=": "storage storage_path local_dir",
    "resources=": "resources_per_trial",
    "the same call again, which resumes": "load_if_exists resume",
    "settings={'budget.target': …}, timeout= or epochs=": "stop",
    "the keyword arguments of run": "tune_config run_config",
    _OPTUNA: "callbacks catch show_progress_bar gc_after_trial",
}

#: For each of ours, their names for it.
STUDY = {
    "best.config": "best_params best_config get_best_config",
    "best.value": "best_value",
    "best": "best_trial best_result get_best_result get_best_trial",
    "best.folder": "best_checkpoint best_path get_best_checkpoint",
    "pareto_front": "best_trials",
    "trials": "trials_dataframe get_trials dataframe get_dataframe results_df errors",
    "epochs, or metrics(trial)": "trial_dataframes",
    "enqueue(**config)": "enqueue_trial",
    "path": "study_name experiment_path",
    "wallaby.run again, with more trials": "optimize fit",
    "settings={'search.known': […]} of wallaby.run": "add_trial add_trials",
    "wallaby.Loop": "ask tell",
    _OPTUNA: "set_user_attr user_attrs direction directions",
}

BEST = {
    "config": "params",
    "trial": "number trial_id",
    "attributes": "user_attrs",
    "metrics": "values last_result",
    "study.metrics(best.trial)": "intermediate_values metrics_dataframe",
    "folder": "checkpoint path",
}

PACKAGE = {
    _OPTUNA: "create_study load_study samplers pruners",
    "wallaby.run": "Tuner tune",
    "a list, or dict(low=…, high=…, scale='log'), in space=": "choice grid_search uniform loguniform randint",
    "wallaby.folder()": "get_checkpoint",
    "wallaby.context()": "get_context",
}


def _advice(names: dict[str, str], name: str) -> str:
    return next((f": use {ours}" for ours, theirs in names.items() if name in theirs.split()), "")


def no_attribute(owner: str, names: dict[str, str], name: str) -> AttributeError:
    return AttributeError(f"{owner} has no attribute {name!r}{_advice(names, name)}")


def explaining_arguments(function: _Function) -> _Function:
    """Its signature stays the same for type checkers and `help`."""

    @functools.wraps(function)
    def checked(*arguments: Any, **keywords: Any) -> Any:
        for name in keywords:
            if advice := _advice(_ARGUMENTS, name):
                raise TypeError(f"{function.__name__}() has no argument {name!r}{advice}")
        return function(*arguments, **keywords)

    return cast(_Function, checked)
