"""Trials may call a parallel Numba function that their script or module has already called."""

from scripts_of_users import UserProject

KERNEL = """
import numba
from wallaby.process import why_not_fork

@numba.njit(parallel=True)
def total(n):
    result = 0
    for i in numba.prange(n):
        result += i
    return result

def objective(config):
    return total(config["n"])

print("BEFORE", why_not_fork())
total(3)
"""

SEARCH = """
import wallaby
from kernel import objective

print("BEST", wallaby.run(objective, space={"n": [5]}, metric="loss").best.value)
"""


class Numba(UserProject):
    def test_a_baseline_on_the_openmp_layer_precedes_the_trials(self):
        self.environment["NUMBA_THREADING_LAYER"] = "omp"
        self.write("kernel.py", KERNEL)
        said = self.script(SEARCH)
        self.assertIn("BEFORE None", said)
        self.assertIn("BEST 10", said)
