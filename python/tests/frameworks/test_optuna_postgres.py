"""Four processes share a study of Optuna's in a real PostgreSQL, with `WallabySampler`."""

import glob
import os
import subprocess
import sys
import tempfile

import optuna
import pytest

WORKER = """
import os, sys, time, optuna, wallaby.optuna

def objective(trial):
    trial.set_user_attr("pid", os.getpid())
    cost = sum((trial.suggest_float(name, -5, 5) - 1) ** 2 for name in "xyz")
    while len(study.trials) < 4:
        time.sleep(0.1)
    return cost

study = optuna.load_study(study_name="shared", storage=sys.argv[1], sampler=wallaby.optuna.WallabySampler(seed=0))
study.optimize(objective, n_trials=15)
"""


@pytest.fixture
def url():
    """Debian's server, on a Unix socket only."""
    control, user = max(glob.glob("/usr/lib/postgresql/*/bin/pg_ctl")), None if os.geteuid() else "postgres"
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o777)

        def run(*arguments):
            subprocess.run([control, "-D", "data", *arguments], user=user, cwd=folder, check=True)

        run("init", "-o", "-U postgres -A trust --no-sync")
        run("start", "-l", "log", "-o", f"-k {folder} -c listen_addresses=")
        yield f"postgresql+psycopg2://postgres@/postgres?host={folder}"
        run("stop", "-m", "immediate")


def test_four_processes_search_together(url):
    study = optuna.create_study(study_name="shared", storage=url)
    workers = [subprocess.Popen([sys.executable, "-c", WORKER, url]) for _ in range(4)]
    assert [it.wait() for it in workers] == [0] * 4
    assert len({it.value for it in study.trials}) == 60
    assert len({it.user_attrs["pid"] for it in study.trials}) == 4
    # Random search gets there once in a hundred times.
    assert study.best_value < 0.1
