"""A native thread is judged by the library that started it, whatever earlier calls have left on its stack."""

import os
import shutil
import subprocess
import sys

import pytest

LIBRARY = """
#include <pthread.h>
#include <unistd.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t never = PTHREAD_COND_INITIALIZER;

static void fill_stack(void *address) {
    void *volatile words[512];
    for (int i = 0; i < 512; i++) words[i] = address;
}

void *idle(void *stale) {
    pthread_mutex_lock(&mutex);
    fill_stack(stale);
    for (;;) pthread_cond_wait(&never, &mutex);
}

void *reading(void *stale) {
    int ends[2];
    char data[64];
    pipe(ends);
    for (;;) read(ends[0], data, sizeof data);
}

void (*callback)(void);

void *calling(void *stale) {
    for (;;) callback();
}

void *computing(void *stale) {
    for (;;) fill_stack(stale);
}
"""

SCRIPT = """
import ctypes, os, queue, sys
from wallaby.process import why_not_fork

owner, routine, stale = sys.argv[1:]
callback = ctypes.CFUNCTYPE(None)(queue.SimpleQueue().get)
ctypes.c_void_p.in_dll(ctypes.CDLL(f"./{owner}"), "callback").value = ctypes.cast(callback, ctypes.c_void_p).value
routine, stale = ctypes.CDLL(f"./{owner}")[routine], ctypes.CDLL(f"./{stale}").idle
assert ctypes.CDLL(None).pthread_create(ctypes.byref(ctypes.c_ulong()), None, routine, stale) == 0
print(why_not_fork(), flush=True)
os._exit(0)  # Finalisation would free the queue while the thread waits on it.
"""


@pytest.fixture(scope="module")
def why_not_fork(tmp_path_factory):
    folder = tmp_path_factory.mktemp("libraries")
    (folder / "pool.c").write_text(LIBRARY)
    subprocess.run(["cc", "-shared", "-fPIC", "-pthread", "pool.c", "-o", "libomp.so"], cwd=folder, check=True)
    for name in ["libother.so", "libomptarget.so", "libomp-a34b3233.so.5"]:
        shutil.copy(folder / "libomp.so", folder / name)

    def run(owner, routine, stale, setup="", **variables):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("KMP_")}
        command = [sys.executable, "-c", setup + SCRIPT, owner, routine, stale]
        return subprocess.check_output(command, cwd=folder, env=environment | variables, text=True).strip()

    return run


def test_a_stale_address_does_not_make_a_known_pool_unsafe(why_not_fork):
    assert why_not_fork("libomp.so", "idle", stale="libother.so") == "None"


def test_a_stale_address_does_not_make_an_unknown_thread_safe(why_not_fork):
    assert why_not_fork("libother.so", "idle", stale="libomp.so").endswith("of libother.so is running")


def test_a_known_pool_is_unsafe_while_it_waits_in_a_builtin(why_not_fork):
    assert why_not_fork("libomp.so", "calling", stale="libomp.so").endswith("of libomp.so is running")


def test_that_also_holds_with_the_api_of_python_3_9(why_not_fork):
    setup = "import sys; vars(sys).pop('_current_exceptions', None)"
    assert why_not_fork("libomp.so", "calling", "libomp.so", setup).endswith("of libomp.so is running")
    assert why_not_fork("libomp.so", "idle", "libomp.so", setup) == "None"


@pytest.mark.parametrize("task", ["reading", "computing"])
def test_a_known_pool_is_unsafe_during_a_task(why_not_fork, task):
    assert why_not_fork("libomp.so", task, stale="libomp.so").endswith("of libomp.so is running")


def test_openmp_is_unsafe_without_its_fork_handler(why_not_fork):
    reason = why_not_fork("libomp.so", "idle", stale="libomp.so", KMP_INIT_AT_FORK="FALSE")
    assert reason.endswith("of libomp.so is running")


def test_a_wheels_copy_of_openmp_is_known_and_a_similar_name_is_not(why_not_fork):
    assert why_not_fork("libomp-a34b3233.so.5", "idle", stale="libomp.so") == "None"
    assert why_not_fork("libomptarget.so", "idle", stale="libomp.so").endswith("of libomptarget.so is running")
