"""A stored function behaves as the live one does, or is not stored."""

import signal
import subprocess
import sys

from scripts import PRELUDE, Scripts

CALL = '\nshow(wallaby.run(f, space={"x": dict(low=0.0, high=1.0)}, metric="loss", trials=1))\n'

WITHOUT_CLOUDPICKLE = "vars(sys)['modules']['cloudpickle'] = None\n"

# Each line of `f` adds one digit, which is 1 only if that part of the script was stored correctly.
FAITHFUL = """
import dataclasses, functools, os, settings
from math import floor as round
from settings import SHARED
os.environ["MODE"] = "1"

@dataclasses.dataclass
class Config:
    depth: int = 0
    def is_current(self):
        return int(self is CONFIG)

CONFIG = Config(1)
ROWS = [0]
TABLE = {"rows": ROWS}
if True:
    def version(): return 1
else:
    def version(): return 2

@functools.lru_cache
def cached(): return 1

def make(k):
    return lambda: k

closure = make(1)

def whole(offset, config):
    ROWS[0] = 1
    SHARED["k"] = 1
    digits = [CONFIG.depth, CONFIG.is_current(), TABLE["rows"][0], version(), cached(), closure(), round(1.9)]
    digits += [int(os.environ["MODE"]), settings.read(), int(open("one.txt").read()), offset]
    return int("".join(map(str, digits)))

f = functools.partial(whole, 1)
"""

PATCHED = "import math\n{outside}\ndef f(config):\n    {inside}\n    return math.pi"


class StoredCode(Scripts):
    def values_after_extending(self, run: str) -> list[float]:
        self.wallaby("extend", run, "--trials", "+1")
        return [row["objective"] for row in self.json("trials", run)]

    def test_the_command_line_extends_a_study_with_the_values_of_its_script(self) -> None:
        self.write("settings.py", "SHARED = {'k': 0}\ndef read(): return SHARED['k']\n")
        self.write("one.txt", "1")
        first = self.run_script(WITHOUT_CLOUDPICKLE + FAITHFUL + CALL)
        self.assertEqual(self.values_after_extending(first.path), [11111111111] * 2)

    def test_what_differs_from_its_source_is_stored_by_value_or_not_at_all(self) -> None:
        script = "class Config:\n    k = 1\nConfig.k = 2\ndef f(config): return Config.k" + CALL
        error = self.error_of(WITHOUT_CLOUDPICKLE + script, forks=False)
        self.assertRegex(error, "Config differs from its source.*\n.*cannot be forks")
        self.assertEqual(self.values_after_extending(self.run_script(script).path), [2, 2])

    def test_a_patched_library_is_named_until_the_patch_moves_into_the_function(self) -> None:
        patched = PATCHED.format(outside="math.pi = 3", inside="") + CALL
        forked = self.run_script(patched)
        self.assertIn("repeat that call", self.refusal("extend", forked.path, "--trials", "+1"))
        spawned = self.run_script(patched.replace("trials=1", "trials=1, name='new'"), forks=False)
        self.assertRegex(spawned.stderr, "do not repeat `math.pi = 3`.*move it into the function")
        moved = self.run_script(PATCHED.format(outside="", inside="math.pi = 3") + CALL, forks=False)
        self.assertNotIn("do not repeat", moved.stderr)
        self.assertEqual(self.values_after_extending(moved.path), [3, 3])

    def test_an_open_file_is_named_until_it_is_opened_in_the_function(self) -> None:
        script = "log = open('log', 'w')\ndef f(config):\n    print(file=log)\n    return 1" + CALL
        self.assertRegex(self.error_of(script, forks=False), "f uses log.*create it inside f.*\n.*cannot be forks")
        fixed = "def f(config):\n    print(file=open('log', 'w'))\n    return 1" + CALL
        self.assertEqual(self.run_script(fixed, forks=False).best, 1)

    def test_the_default_dtype_of_pytorch_is_restored(self) -> None:
        script = "import torch\ntorch.set_default_dtype(torch.float64)\n"
        first = self.run_script(script + "def f(config): return torch.ones(1).element_size()" + CALL)
        self.assertEqual(self.values_after_extending(first.path), [8, 8])

    def test_a_credential_is_not_written_to_disk(self) -> None:
        first = self.run_script(
            "import os\nos.environ['API_KEY'] = 'hunter' + '2'\ndef f(config): return 1" + CALL
        )
        self.assertNotIn(b"hunter2", b"".join(self.study_files(first.path).values()))

    def test_the_script_stays_the_same_when_a_later_call_cannot_fork(self) -> None:
        script = "def f(config): return 1" + CALL
        first = self.run_script(script)
        before = self.study_files(first.path)["study_code.py"]
        second = self.run_script("# a comment\n" + script.replace("trials=1", "trials=2"), forks=False)
        self.assertEqual((second.path, second.trials), (first.path, 2))
        self.assertEqual(self.study_files(first.path)["study_code.py"], before)

    def test_the_advice_after_ctrl_c_resumes_the_study_with_the_callers_interpreter(self) -> None:
        script = (
            "import os, pathlib, time\nPREFIX = sys.prefix\n"
            "def f(config):\n    pathlib.Path('began').touch()\n"
            "    while not os.path.exists('go'):\n        time.sleep(0.05)\n"
            "    return int(sys.prefix == PREFIX)"
        )
        self.share("began", "go")
        self.write("script.py", PRELUDE + script + CALL.replace("trials=1", "trials=3, slots=1"))
        log = self.root / "script.log"
        with log.open("w") as file:
            command = [sys.executable, "script.py"]
            caller = subprocess.Popen(command, cwd=self.project, env=self.environment, stderr=file)
        self.addCleanup(caller.kill)
        self.wait_for((self.project / "began").exists)
        caller.send_signal(signal.SIGINT)
        self.wait_for(lambda: "pausing" in log.read_text())
        self.write("go", "")
        caller.wait(240)
        (line,) = (line for line in log.read_text().splitlines() if "also resumes it" in line)
        _, *command = line.split("`")[1].split()
        del self.environment["WALLABY_PYTHON"]
        self.wallaby(*command)
        self.assertEqual([row["objective"] for row in self.json("trials", command[1])], [1] * 3)
