"""`wallaby.optuna` under Transformers' search and Optuna's Lightning callback."""

import lightning
import optuna_integration
import torch
import transformers

import wallaby
import wallaby.optuna as optuna

ROWS = [{"x": torch.tensor([at / 32]), "labels": torch.tensor([at / 16])} for at in range(32)]


class Line(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(1, 1)

    def forward(self, x, labels):
        return {"loss": torch.nn.functional.mse_loss(self.layer(x), labels)}


def test_the_search_of_a_transformers_trainer_is_a_study_of_ours(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    arguments = transformers.TrainingArguments(
        "out", num_train_epochs=3, eval_strategy="epoch", save_strategy="no", report_to=[], use_cpu=True
    )
    trainer = transformers.Trainer(
        args=arguments, model_init=lambda: Line(), train_dataset=ROWS, eval_dataset=ROWS
    )
    with optuna.intercept() as studies:
        best = trainer.hyperparameter_search(
            backend="optuna",
            hp_space=lambda trial: {"learning_rate": trial.suggest_float("learning_rate", 1e-3, 1, log=True)},
            n_trials=8,
            study_name="line",
        )
    (study,) = studies
    assert best.hyperparameters == study.best_params == wallaby.Study(study.path).best.config
    assert len(study.trials) == 8 and len(study.best_trial.intermediate_values) == 3


class Module(lightning.LightningModule):
    def __init__(self, rate):
        super().__init__()
        self.line, self.rate = Line(), rate

    def training_step(self, batch, index):
        return self.line(**batch)["loss"]

    def validation_step(self, batch, index):
        self.log("loss", self.line(**batch)["loss"], batch_size=32)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), self.rate)


def objective(trial):
    callback = optuna_integration.PyTorchLightningPruningCallback(trial, "loss")
    trainer = lightning.Trainer(max_epochs=3, logger=False, enable_checkpointing=False, callbacks=[callback])
    batches = torch.utils.data.DataLoader(ROWS, batch_size=32)
    trainer.fit(Module(trial.suggest_float("rate", 1e-3, 0.5, log=True)), batches, batches)
    callback.check_pruned()
    return trainer.callback_metrics["loss"].item()


def test_the_lightning_callback_prunes_in_this_process_and_works_in_wallaby_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    study = optuna.create_study(pruner=optuna.pruners.ThresholdPruner(upper=-1, n_warmup_steps=1))
    study.optimize(objective, n_trials=2)
    assert [(trial.state.name, trial.last_step) for trial in study.trials] == [("PRUNED", 1)] * 2
    assert list(wallaby.run(objective, trials=2).trials.end) == ["completed"] * 2
