"""What a user's type checker must accept and reject. `.ci/lint` checks it; an unused `ignore` is an error."""

import wallaby
import wallaby.dynamic


def objective(trial: wallaby.ObjectiveTrial) -> float:
    trial.report(trial.suggest_int("layers", 1, 3), step=trial.number)
    trial.set_user_attr("name", trial.suggest_categorical("optimizer", ["adam", "sgd"]).upper())
    trial.sugest_float("lr", 0, 1)  # type: ignore[attr-defined]
    return trial.suggest_float("lr", 1e-4, 1, log=True)


def calls(trial: wallaby.dynamic.Trial) -> None:
    objective(trial)
    wallaby.run(objective)
    wallaby.run(objective, epochs="any")
    wallaby.run(objective, epochs="many")  # type: ignore[arg-type]
    wallaby.optuna.create_study().optimize(objective)
    wallaby.report(loss=1)
    wallaby.reprot(loss=1)  # type: ignore[attr-defined]
    trial.shuold_prune()  # type: ignore[attr-defined]
