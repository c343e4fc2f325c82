"""Beside an unknown native thread, trials run in a new process, unless it would lack something of the script."""

import pathlib
import re
import subprocess

from scripts_of_users import UserProject

# In a fork of a process that has called `start`, `work` waits forever.
LIBRARY = """
#define _GNU_SOURCE
#include <pthread.h>
#include <semaphore.h>
#include <unistd.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static sem_t started;
int pool_size = 2;

static void *hold(void *is_busy) {
    pthread_mutex_lock(&mutex);
    sem_post(&started);
    for (;;) if (!is_busy) pause();
}

void start(const char *name, long is_busy) {
    pthread_t thread;
    sem_init(&started, 0, 0);
    pthread_create(&thread, 0, hold, (void *)is_busy);
    if (name) pthread_setname_np(thread, name);
    sem_wait(&started);
}

int work(void) { return pthread_mutex_lock(&mutex) + pthread_mutex_unlock(&mutex); }
int is_held(void) { return pthread_mutex_trylock(&mutex) ? 1 : pthread_mutex_unlock(&mutex); }
int __kmpc_global_num_threads(void *location) { return pool_size; }
"""

PRELUDE = """
import ctypes, os, wallaby
from wallaby.process import can_copy, why_not_fork

def library():
    return ctypes.CDLL(os.environ["LIBRARY"])

def search(objective, space={"x": [1]}, **more):
    study = wallaby.run(objective, space=space, metric="loss", slots=1, **more)
    print("VALUES", study.best.value)
    return study
"""

START = "library().start(None, 0)"

WARNING = "trials are forks of this process although a native thread"

# Each entry of `digits` is 1 only if that part of the script has reached the trial.
FAITHFUL = """
import dataclasses, functools, inspect, logging, pickle, signal, sys, warnings, settings
from os import environ
from settings import SHARED

os.environ["MODE"] = "1"
logging.basicConfig(filename="search.log", level=logging.INFO, format="said %(message)s")
warnings.simplefilter("error", RuntimeWarning)
signals = 0

def on_sigterm(*_):
    global signals
    signals += 1

signal.signal(signal.SIGTERM, on_sigterm)

@dataclasses.dataclass
class Config:
    depth: int

@functools.lru_cache
def cached():
    return 1

def raises():
    try:
        warnings.warn("overflow", RuntimeWarning)
    except RuntimeWarning:
        return 1

def make(k):
    def objective(config):
        SHARED["k"] = 1
        logging.info("hello")
        signal.raise_signal(signal.SIGTERM)
        (wallaby.folder() / "model").write_bytes(pickle.dumps(Config(1)))
        digits = [library().work() + 1, k, cached(), settings.read(), config["f"](), raises(), signals]
        digits += [int(environ["MODE"]), int("WALLABY_TRIAL" in environ), int(open("one.txt").read())]
        digits += [int("def make(k)" in inspect.getsource(make))]
        return int("".join(map(str, [*digits, sys.argv[1]])))
    return objective

study = search(make(1), {"f": [lambda: 1]})
print(pickle.loads(next(study.path.glob("best/**/model")).read_bytes()))
"""


class NativeThreads(UserProject):
    def setUp(self) -> None:
        super().setUp()
        self.use_library("libother.so")

    def use_library(self, name: str) -> None:
        path = self.environment["LIBRARY"] = str(self.root / name)
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-pthread", "-xc", "-", "-o", path], input=LIBRARY.encode(), check=True
        )

    def test_a_thread_with_a_name_or_with_work_rules_out_a_fork(self) -> None:
        for arguments, expected in [
            ("None, 0", "True a native thread of an unknown library"),
            ("b'tf_XLAEigen', 0", "False the native thread 'tf_XLAEigen'"),
            ("None, 1", "False the native thread"),
        ]:
            self.assertIn(
                expected, self.script(PRELUDE, f"library().start({arguments})\nprint(can_copy(), why_not_fork())")
            )

    def test_openmp_that_cannot_restart_rules_out_a_fork(self) -> None:
        without_pool = "ctypes.c_int.in_dll(library(), 'pool_size').value = 1"
        for name, restarts, setup, expected in [
            ("libomp-a34b3233.so.5", "FALSE", "", "False the OpenMP runtime"),
            ("libomp.so", "FALSE", without_pool, "True"),
            ("libomp.so", "TRUE", "", "True"),
            ("libomptarget.so", "FALSE", "", "True"),
            ("libgomp.so.1", "TRUE", "", "False the OpenMP runtime"),
        ]:
            self.use_library(name)
            self.environment["KMP_INIT_AT_FORK"] = restarts
            self.assertIn(expected, self.script(PRELUDE, START, setup, "print(can_copy(), why_not_fork())"), name)

    def test_a_new_process_has_the_code_values_and_settings_of_the_script(self) -> None:
        self.write("settings.py", "SHARED = {'k': 0}\ndef read(): return SHARED['k']\n")
        self.write("one.txt", "1")
        said = self.script(PRELUDE, START, FAITHFUL, arguments=("search.py", "1"))
        self.assertIn("VALUES 111111111111.0\nConfig(depth=1)", said)
        self.assertNotIn("new process", said)
        self.assertEqual((self.project / "search.log").read_text(), "said hello\n")

    def test_a_study_continues_either_way_with_the_same_random_numbers(self) -> None:
        script = """
        from random import random
        from numpy.random import rand
        study = search(lambda config: random() + rand(), {"x": [1, 2, 3]}, trials=%d, sampler="grid", name=%r)
        print("ALL", sorted(study.trials["objective"]))
        """
        forked = self.script(PRELUDE, script % (3, "forked"))
        for trials, start in enumerate(["", START, ""], 1):
            mixed = self.script(PRELUDE, start, script % (trials, "mixed"))
            self.assertNotRegex(mixed, f"{WARNING}|differs from")
        self.assertEqual(re.findall("ALL.*", mixed), re.findall("ALL.*", forked))

    def test_what_a_new_process_would_lack_is_forked_with_a_warning(self) -> None:
        self.write(
            "settings.py", "SHARED = {'k': 0}\ndef read(): return SHARED['k']\ndef parse(): SHARED['k'] = 2"
        )
        nonlocals = "def make(n=0):\n def bump():\n  nonlocal n; n = 2\n return lambda: bump() or n\nread = make()"
        unloadable = "class Odd(Exception):\n def __init__(self, a, b): self.a = a\nodd = Odd(2, b=0)"
        memory_map = "import numpy\nout = numpy.memmap('out', mode='w+', shape=1)"
        for setup, value, reason in [
            ("import threading\nlock = threading.Lock()", "lock.locked() + 2", "cannot be pickled.*lock"),
            ("from settings import *\nresult = parse()", "read()", "settings.SHARED would differ"),
            (nonlocals, "read()", "nonlocal variable n"),
            (unloadable, "odd.a", "cannot load the code.*TypeError"),
            (memory_map, "len(out) + 1", "memory map"),
        ]:
            with self.subTest(reason):
                said = self.script(PRELUDE, START, setup, f"search(lambda config: {value})")
                self.assertRegex(said, f"{WARNING}.*{reason}(.|\n)*VALUES 2")

    def test_a_module_that_starts_the_study_is_not_imported_again(self) -> None:
        self.write("tuning.py", f"{PRELUDE}\n{START}\ndef f(config): return 2\nsearch(f)")
        self.assertRegex(self.script("import tuning"), f"{WARNING}.*importing tuning(.|\n)*VALUES 2")

    def test_a_patched_library_is_forked_only_if_the_threads_may_be_a_pool_that_restarts(self) -> None:
        script = "import math\nmath.answer = 2\nsearch(lambda config: library().is_held() * math.answer)"
        self.use_library("libarrow.so.2600")
        self.assertRegex(self.script(PRELUDE, START, script), f"{WARNING}.*math.answer = 2(.|\n)*VALUES 2")
        self.use_library("libother.so")
        said = self.script(PRELUDE, START, "import math\nmath.answer = 2\nsearch(lambda config: library().work())")
        self.assertRegex(said, "new process does not repeat `math.answer = 2`(.|\n)*VALUES 0")

    def test_each_trial_is_a_new_interpreter_if_an_import_starts_the_thread(self) -> None:
        self.share("imports")
        self.write("engine.py", f"{PRELUDE}\n{START}\nprint(file=open('imports', 'a'))\ndef run(): return 2")
        said = self.script(PRELUDE, "from engine import run\nsearch(lambda config: run(), {'x': [1, 2]})")
        self.assertNotIn(WARNING, said)
        # The script, the fork server and two trials.
        self.assertEqual((self.project / "imports").read_text(), "\n" * 4)

    def test_the_study_outlives_the_new_process_and_leaves_none(self) -> None:
        self.share("servers")
        script = """
        import signal, time
        def objective(config):
            first = not os.path.exists("servers")
            with open("servers", "a") as file:
                print(os.getppid(), file=file)
            if first:
                os.kill(os.getppid(), signal.SIGKILL)
                time.sleep(600)
            os.kill(os.getppid(), signal.SIGTERM)
            return 2 + library().work()
        search(objective)
        """
        self.assertIn("VALUES 2", self.script(PRELUDE, START, script))
        servers = set((self.project / "servers").read_text().split())
        self.assertEqual([pathlib.Path("/proc", server).exists() for server in servers], [False, False])
