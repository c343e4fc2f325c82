"""Boosting in XGBoost and LightGBM, on one thread, with validation after each round and one saved model."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import lightgbm
import numpy as np
import xgboost
from workloads import Data, Workload


def features(data: Data, side: int) -> Any:
    return np.hstack([pair[side] for pair in data.inputs]).astype("f4")


def in_xgboost(workload: Workload, data: Data, seed: int, folder: Path) -> tuple[float, float]:
    kinds = ["q"] * data.inputs[0][0].shape[1] + ["c"] * len(data.categories)
    options: dict[str, Any] = {"feature_types": kinds, "enable_categorical": True, "nthread": 1}
    rows, held_out, scores = features(data, 0), features(data, 1), dict[str, Any]()
    began = time.process_time()
    training = xgboost.QuantileDMatrix(rows, data.target[0], **options)
    validation = xgboost.DMatrix(held_out, data.target[1], **options)
    settings = {"max_depth": workload.model["tree_depth"], "eta": 0.1, "nthread": 1, "seed": seed}
    rounds = workload.model["rounds"] * workload.epochs
    evals = [(validation, "validation")]
    model = xgboost.train(settings, training, rounds, evals=evals, evals_result=scores, verbose_eval=False)
    model.save_model(folder / "model.ubj")
    return time.process_time() - began, best(scores["validation"]["rmse"], workload)


def in_lightgbm(workload: Workload, data: Data, seed: int, folder: Path) -> tuple[float, float]:
    rows, held_out, scores = features(data, 0), features(data, 1), dict[str, Any]()
    began, depth = time.process_time(), workload.model["tree_depth"]
    categorical = list(range(data.inputs[0][0].shape[1], rows.shape[1]))
    training = lightgbm.Dataset(rows, data.target[0], categorical_feature=categorical)
    validation = training.create_valid(held_out, data.target[1])
    settings = {"objective": "l2", "metric": "rmse", "max_depth": depth, "num_leaves": 2**depth, "seed": seed}
    settings |= {"min_data_in_leaf": 1, "lambda_l2": 1, "num_threads": 1, "verbosity": -1}
    rounds, record = workload.model["rounds"] * workload.epochs, lightgbm.record_evaluation(scores)
    lightgbm.train(settings, training, rounds, [validation], callbacks=[record]).save_model(folder / "model.txt")
    return time.process_time() - began, best(scores["valid_0"]["rmse"], workload)


def best(errors: list[float], workload: Workload) -> float:
    """Over the rounds that end an epoch."""
    rounds = workload.model["rounds"]
    return float(min(errors[rounds - 1 :: rounds]))
