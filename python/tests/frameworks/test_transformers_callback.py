"""A Transformers script has the weights and checkpoints of its plain run, however the trial is interrupted."""

import os
import pathlib
import shutil

import pytest
import safetensors.torch
import torch
import transformers
from restarts import Run, compare, in_trial, tick
from training_data import ROWS, training_data

import wallaby


class Model(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Linear(1, 4), torch.nn.Dropout(), torch.nn.Linear(4, 1))

    def forward(self, x, labels):
        return {"loss": (self.net(x) - labels).square().mean()}


class Steps(transformers.TrainerCallback):
    def on_step_begin(self, *arguments, **named):
        tick()


def train(fold=0, data="rows", patience=None, in_folder=False, **settings):
    defaults = dict(eval_strategy="steps", eval_steps=2, save_steps=8, max_steps=14, logging_steps=3)
    fixed = dict(learning_rate=0.1, per_device_train_batch_size=2, use_cpu=True, report_to=[], disable_tqdm=True)
    folder = str(wallaby.folder() / "out") if in_folder and in_trial() else f"out-{fold}"
    arguments = transformers.TrainingArguments(folder, **{**defaults, **fixed, **settings})
    chosen = [Steps(), *([transformers.EarlyStoppingCallback(patience)] if patience else [])]
    checkpoint = None
    if in_trial():
        from wallaby.transformers import WallabyCallback

        chosen.append(WallabyCallback())
        # Passing it is optional.
        checkpoint = chosen[-1].checkpoint if fold else None
    trainer = transformers.Trainer(
        Model(),
        arguments,
        train_dataset=training_data(data, fold),
        eval_dataset=ROWS,
        callbacks=chosen,
        # Step 6 is the best.
        compute_metrics=lambda _: {"score": -abs(trainer.state.global_step - 6)},
    )
    output = trainer.train(resume_from_checkpoint=checkpoint)
    files = pathlib.Path(arguments.output_dir).glob("checkpoint-*/model.safetensors")
    best = trainer.state.best_model_checkpoint
    return {
        "weights": [it.tolist() for it in trainer.model.parameters()],
        "losses": [
            output.training_loss,
            *(it.get("loss", it.get("eval_loss")) for it in trainer.state.log_history),
        ],
        "best": best and os.path.relpath(best, arguments.output_dir),
        "checkpoints": {it.parent.name: safetensors.torch.load_file(it)["net.2.weight"].tolist() for it in files},
    }


def script(folds=1, **options):
    transformers.set_seed(0)
    return [train(fold, **options) for fold in range(folds)]


BEST = dict(metric_for_best_model="score")
LOADS_BEST = dict(BEST, load_best_model_at_end=True)
BY_EPOCH = dict(eval_strategy="epoch", save_strategy="epoch")

CASES = {
    "best_is_not_saved": (LOADS_BEST, [5, 8, 11]),
    "limit": (dict(BEST, save_steps=2, save_total_limit=3), [7, 12]),
    "only_best": (dict(BEST, save_strategy="best", save_only_model=True), [3, 9]),
    "no_saves": (dict(save_strategy="no", eval_strategy="epoch", eval_on_start=True), [4, 7]),
    "folds": (dict(LOADS_BEST, **BY_EPOCH, folds=3, save_total_limit=1, patience=1), [8, 14, 17]),
    "folds_in_folder": (dict(folds=2, in_folder=True), [15, 23]),
    "augmented": (dict(data="noisy", gradient_accumulation_steps=2, max_steps=7), [1, 4, 5]),
    "workers": (dict(data="noisy", dataloader_num_workers=1), [3, 6]),
    "persistent": (dict(data="noisy", dataloader_num_workers=1, dataloader_persistent_workers=True), [3, 8, 10]),
    "stream": (dict(data="stream"), [3, 8, 10]),
    "stream_by_epoch": (dict(BY_EPOCH, data="stream", gradient_accumulation_steps=3, max_steps=7), [2, 5]),
}


@pytest.mark.parametrize("case", CASES)
def test_a_trial_equals_the_plain_run(tmp_path, case):
    compare(tmp_path, script, *CASES[case])


def test_folds_equal_the_plain_run_in_a_study_that_does_not_resume(tmp_path):
    options = dict(LOADS_BEST, folds=2)
    plain, trial = Run(tmp_path / "plain", script, options), Run(tmp_path / "trial", script, options)
    outcome = trial.trial(resumes="false")
    assert outcome.result == plain.plain().result
    assert [it.get("training") for it in outcome.reports] == [None] * 7 + ["2.0"] * 7


def test_a_folder_of_release_0_5_resumes(tmp_path):
    """It has the trainer's checkpoint at its top, and nothing else."""
    options = dict(LOADS_BEST, save_steps=2)
    plain, trial = Run(tmp_path / "plain", script, options), Run(tmp_path / "trial", script, options)
    (expected,) = plain.plain().result
    shutil.copytree(plain.directory / "out-0/checkpoint-6", trial.folder / "checkpoint-6")
    outcome = trial.trial()
    assert (outcome.result[0]["weights"], outcome.steps, outcome.warnings) == (expected["weights"], 8, [])


@pytest.mark.parametrize("first", [6, 8])
def test_a_finished_trial_trains_longer(tmp_path, first):
    options = dict(data="noisy", lr_scheduler_type="constant")
    (expected,) = Run(tmp_path / "plain", script, options).plain().result
    short = Run(tmp_path / "short", script, dict(options, max_steps=first))
    short.trial()
    longer = Run(tmp_path / "longer", script, options)
    shutil.copytree(short.folder, longer.folder, dirs_exist_ok=True)
    outcome = longer.trial()
    assert (outcome.result[0]["weights"], outcome.steps) == (expected["weights"], 14 - first)


@pytest.mark.parametrize(
    "options, setting",
    [
        (dict(ignore_data_skip=True), "ignore_data_skip=True"),
        (dict(data="shared"), "the iterable data set NoisyStream"),
        (dict(eval_strategy="no"), "eval_strategy"),
    ],
)
def test_what_cannot_be_done_names_the_setting(tmp_path, options, setting):
    (warning,) = set(Run(tmp_path, script, options).trial([7]).warnings)
    assert setting in warning
