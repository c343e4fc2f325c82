"""The overhead of a trial: a trivial Python function under random search, in Wallaby and in Optuna."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

TRIALS = 1000

# Each runs in an interpreter of its own, which has imported nothing else.
MEASURED = """
import os, {library}
began = sum(os.times()[:4])
{search}
print({trials} / (sum(os.times()[:4]) - began))
"""
KEYS = 'space={"x": dict(low=-1.0, high=1.0)}, metric="y", direction="minimize", trials=TRIALS, slots=1'
RANDOM = 'settings={"search.sampler": "random"}'
OPTUNA = """
optuna.logging.disable_default_handler()
study = optuna.create_study(storage={storage}, sampler=optuna.samplers.RandomSampler())
study.optimize(lambda trial: trial.suggest_float("x", -1, 1) ** 2, TRIALS)
"""
SYSTEMS = {
    "wallaby.run": ("wallaby", f"def f(config): return config['x'] ** 2\nwallaby.run(f, {KEYS}, {RANDOM})"),
    "wallaby.Loop": ("wallaby", f"for it in wallaby.Loop({KEYS}, {RANDOM}): it.tell(it.config['x'] ** 2)"),
    "Optuna, in memory": ("optuna", OPTUNA.format(storage=None)),
    "Optuna, SQLite": ("optuna", OPTUNA.format(storage='"sqlite:///study.db"')),
}


def trials_per_cpu_second(system: str, binary: Path, trials: int) -> float:
    """Of all processes together."""
    library, search = SYSTEMS[system]
    package = Path(__file__).resolve().parents[3] / "python"
    environment = {**os.environ, "WALLABY_PROGRAM": str(binary.resolve()), "PYTHONPATH": str(package)}
    with tempfile.TemporaryDirectory() as folder:
        code = MEASURED.format(library=library, search=search.replace("TRIALS", str(trials)), trials=trials)
        Path(folder, "search.py").write_text(code)
        command = [sys.executable, "search.py"]
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stderr)
    return float(done.stdout.split()[-1])
