"""Trials are forks only of a process that is known to be safe to fork, and never hang in one that is not."""

import nbclient
import nbformat
from scripts_of_users import UserProject

WHY = "from wallaby.process import why_not_fork\nprint('WHY', why_not_fork())"

BASELINE = """
import wallaby
from sklearn.datasets import load_iris
from sklearn.model_selection import cross_val_score
from sklearn.tree import DecisionTreeClassifier

x, y = load_iris(return_X_y=True)

def score(depth):
    return cross_val_score(DecisionTreeClassifier(max_depth=depth), x, y, cv=3, n_jobs=2).mean()

def objective(trial):
    return score(trial.suggest_int("depth", 2, 4))

score(1)
"""

SEARCH = """
study = wallaby.run(objective, direction="maximize", trials=1)
assert list(study.trials["end"]) == ["completed"] and study.best.value > 0.9
"""

# The first call forks, and its trial fails.
RETRY = """
import os, threading, wallaby

def objective(config):
    assert os.path.exists("fixed")
    return %s

try:
    wallaby.run(objective, space={"x": [-3]}, metric="loss")
except wallaby.StudyFailed as error:
    study = error.study
open("fixed", "w").close()
"""


class ForkSafety(UserProject):
    def test_each_kind_of_state_is_named(self) -> None:
        for state, named in [
            ("import threading; threading.Thread(target=threading.Event().wait, daemon=True).start()", "thread"),
            ("import concurrent.futures as f; pool = f.ThreadPoolExecutor(); pool.submit(abs, 1)", "concurrent"),
            ("import subprocess; child = subprocess.Popen('cat', stdin=subprocess.PIPE)", "child process"),
            (
                "import ctypes as c; libc = c.CDLL(None); "
                "libc.pthread_create(c.byref(c.c_ulong()), None, libc.pause, None)",
                "native thread",
            ),
            (
                "import socket; server = socket.create_server(('127.0.0.1', 0)); "
                "client = socket.create_connection(server.getsockname()); peer = server.accept(); server.close()",
                "connection",
            ),
            (
                "import re; from wallaby._host import fork_safety; "
                "fork_safety._SAFE_DEVICES = re.compile('/dev/null'); "
                "device = open('/dev/zero')",
                "device /dev/zero",
            ),
        ]:
            with self.subTest(named):
                self.assertRegex(self.script(state, WHY), f"WHY .*{named}")

    def test_a_thread_that_is_about_to_exit_is_no_obstacle(self) -> None:
        script = """
        import threading, time
        from wallaby._host import fork_safety

        fork_safety._SETTLE_SECONDS = 600
        threading.Thread(target=time.sleep, args=(0.3,)).start()
        """
        self.assertIn("WHY None", self.script(script, WHY))

    def test_a_script_that_has_used_openblas_and_openmp_forks_and_its_trials_may_use_threads(self) -> None:
        script = """
        import numpy, pandas, torch, wallaby
        from sklearn.ensemble import HistGradientBoostingClassifier

        def work():
            (torch.ones(500, 500) + 1).sum()
            x = numpy.ones((300, 300)) @ numpy.eye(300)
            HistGradientBoostingClassifier(max_iter=1).fit(x, numpy.arange(300) % 2)

        def objective(config):
            torch.set_num_threads(2)
            work()
            return int(torch.marked)

        work()
        torch.marked = True
        print(wallaby.run(objective, space={"x": [1]}, metric="loss").best)
        """
        self.assertRegex(self.script(script, WHY), "loss 1 .*\nWHY None")

    def test_the_pools_of_arrow_and_pytorch_work_in_a_new_process_and_in_a_fork(self) -> None:
        script = """
        import io, os, pandas, threading, torch, wallaby

        def work():
            (torch.ones(500, 500) + 1).sum()
            return len(pandas.read_parquet(io.BytesIO(pandas.DataFrame({"a": [1], "b": [2]}).to_parquet())))

        torch.set_num_threads(2)
        work()
        caller = os.getpid()
        for name, lock in [("picklable", None), ("locked", threading.Lock())]:
            objective = lambda config: {"loss": work() + bool(lock), "is_fork": int(os.getppid() == caller)}
            best = wallaby.run(objective, space={"x": [1]}, metric="loss", name=name).best
            print(name, best.metrics["is_fork"], flush=True)
        """
        self.assertRegex(self.script(script), "(?s)picklable 0.*warning: trials are forks.*locked 1")

    def test_jax_is_never_forked(self) -> None:
        script = "import jax.numpy, wallaby.process\njax.numpy.ones(3).sum()\nprint(wallaby.process.can_copy())"
        self.assertIn("False", self.script(script))

    def test_a_baseline_with_joblib_precedes_trials_with_joblib(self) -> None:
        self.assertRegex(self.script(BASELINE, SEARCH, WHY), "WHY the thread")

    def test_a_kernel_forks_until_joblib_has_run_in_it(self) -> None:
        cells = ["from wallaby.process import why_not_fork as why\nassert not why(), why()", BASELINE, SEARCH]
        notebook = nbformat.v4.new_notebook(cells=list(map(nbformat.v4.new_code_cell, [*cells, WHY])))
        nbclient.NotebookClient(notebook, resources={"metadata": {"path": str(self.project)}}).execute()
        self.assertIn("WHY the thread", notebook.cells[-1].outputs[0].text)

    def test_a_retry_starts_new_processes_once_a_pool_runs(self) -> None:
        self.write("helper.py", "from concurrent.futures import ThreadPoolExecutor\npool = ThreadPoolExecutor(1)")
        call = "__import__('helper').pool.submit(abs, config['x']).result()"
        retry = "import helper; helper.pool.submit(abs, 1).result(); study.retry(); print(study.best)"
        self.assertIn("loss 3 ", self.script(RETRY % call, retry))

    def test_a_retry_that_can_neither_fork_nor_move_the_code_says_why(self) -> None:
        retry = """
        stop = threading.Event()
        thread = threading.Thread(target=stop.wait, name="poller")
        thread.start()
        try:
            study.retry()
        except wallaby.StudyFailed as error:
            print(error)
        stop.set()
        thread.join()
        study.retry()
        print(study.best)
        """
        said = self.script("import threading; lock = threading.Lock()", RETRY % "lock.locked() + 3", retry)
        self.assertRegex(said, "because the thread 'poller'.* uses lock(.|\n)*loss 3 ")

    def test_forks_do_not_move_each_others_offset_in_an_open_file(self) -> None:
        self.write("numbers.txt", "12")
        script = """
        import wallaby
        file = open("numbers.txt", "rb", buffering=0)
        study = wallaby.run(lambda config: int(file.read(1)), space={"x": [1, 2]}, metric="loss")
        print("VALUES", list(study.trials["objective"]))
        """
        self.assertIn("VALUES [1.0, 1.0]", self.script(script))
