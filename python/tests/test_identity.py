"""Changed code never returns an old study, and an unchanged call always does."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest

# Scripts in which `@` stands for what changes, with its two values, and the module `net` beside them.
CHANGES = [
    ("import math\ndef f(c): return math.@(1)", "sin", "cos", ""),
    ("from math import @ as g\ndef f(c): return g(1)", "sin", "cos", ""),
    ("A = [1, 2, @]\ndef f(c): return A", "1", "2", ""),
    ("import argparse\nargs = argparse.Namespace(k=@)\ndef f(c): return args.k", "1", "2", ""),
    ("class F:\n    def __call__(self, c): return @\nf = F()", "1", "2", ""),
    ("class f:\n    g = staticmethod(lambda: @)", "1", "2", ""),
    ("class f:\n    g = property(lambda self: @)", "1", "2", ""),
    ("import functools\ng = functools.cache(lambda: @)\ndef f(c): return g()", "1", "2", ""),
    ("import net\ndef f(c): return net.g()", "1", "2", "def g(): return @"),
    ("def f(c):\n    from net import K\n    return K", "1", "2", "K = @"),
    ("import os\ndef f(c): return os.system('python net.py')", "1", "2", "print(@)"),
    ("def g(): return @\ndef f(c): return globals()['g']()", "1", "2", ""),
    ("import net\nf = net.make(@)", "1", "2", "def make(k): return lambda c: k"),
]

# Definitions of a global `G` that the function uses. `@` is 1 or 2.
NEW_STUDY = [
    "import collections; G = collections.deque([@])",
    "G = {frozenset('abc'), ('x', @), 'y', 'z'}",
    "import pandas; G = pandas.DataFrame({'a': ['x']}, index=[@])",
    "import numpy; G = numpy.random.default_rng(@)",
    "import scipy.stats; G = scipy.stats.norm(@)",
    "import xgboost; G = xgboost.DMatrix([[1.0]], [@])",
    "from sklearn.metrics import fbeta_score, make_scorer; G = make_scorer(fbeta_score, beta=@)",
    "from sklearn.tree import DecisionTreeRegressor as Tree; G = Tree(random_state=0).fit([[0], [1]], [0, @])",
    "from sklearn.feature_extraction.text import TfidfVectorizer as T; G = T(stop_words=['aa']).fit(['x@'])",
    "import logging, random, threading; G = [logging.getLogger(), threading.Lock(), random.random, @]",
]
REPORTED = [
    "import random; G = random.Random(@)",
    "import torch; torch.manual_seed(@); G = torch.nn.Linear(2, 2)",
    "G = 'data.txt'; open(G, 'w').write('@')",
]
NOT_COMPARED = [
    "import tempfile; G = tempfile.TemporaryDirectory()",
    "G = (i for i in [@])",
    "import sqlite3; G = {'db': sqlite3.connect(':memory:'), 'k': 0}",
]

DESCRIBE = """import json
from wallaby._identity.identity import Identity
found = []
for definition in {definitions}:
    scope = dict(__name__='__main__')
    exec(definition.replace('@', '{value}') + '\\ndef f(c): return G', scope)
    it = Identity(scope['f'])
    found.append([it.parts, it.watched, sorted(it.uncompared)])
print(json.dumps(found))"""

SPOILS_FORKS = """import os, types
checked = []
def is_available():
    checked.append(os.getpid())
    assert not cuda._is_in_bad_fork(), 'Cannot re-initialize CUDA in forked subprocess'
    return True
def manual_seed(seed): pass
cuda = types.SimpleNamespace(
    is_available=is_available, is_initialized=bool, _is_in_bad_fork=lambda: set(checked) - {os.getpid()})
"""


class Identity(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)

    def output(self, script, **modules):
        for name, text in {"main": script, **modules}.items():
            (self.folder / f"{name}.py").write_text(text + "\n")
        variables = {**os.environ, "PYTHONDONTWRITEBYTECODE": "1", "CUDA_VISIBLE_DEVICES": "4"}
        return subprocess.check_output([sys.executable, "main.py"], cwd=self.folder, env=variables, text=True)

    def test_each_kind_of_change_is_noticed_and_comments_and_other_imports_are_not(self):
        for script, old, new, net in CHANGES:
            script += "\nfrom wallaby._identity.identity import identity\nprint(identity(f))"
            before, same, after = (
                self.output(head + script.replace("@", value), net=net.replace("@", value), plots="")
                for head, value in [("", old), ("# moved\nimport plots\n", old), ("", new)]
            )
            self.assertEqual(before, same, script)
            self.assertNotEqual(before, after, script)

    def test_a_changed_object_is_noticed_or_named_and_an_unchanged_one_is_the_same_in_each_process(self):
        definitions = NEW_STUDY + REPORTED + NOT_COMPARED
        before, same, after = (
            json.loads(self.output(DESCRIBE.format(definitions=definitions, value=value))) for value in "112"
        )
        self.assertEqual(before, same)
        for definition, old, (parts, watched, uncompared) in zip(definitions, before, after):
            changed = [label for label in parts if parts[label] != old[0][label]]
            self.assertEqual(changed, ["global G"] * (definition in NEW_STUDY), definition)
            self.assertEqual(bool(uncompared), definition in NOT_COMPARED, definition)
            if definition in REPORTED:
                self.assertNotEqual(watched, old[1], definition)

    def test_a_command_is_tied_to_its_modules_and_a_small_grid_can_be_repeated(self):
        script = (
            "import wallaby\n"
            "s = wallaby.run('python3 train.py {x}', space={'x': [1, 2]}, metric='loss', trials=20)\n"
            "print(s.best.value, s.path)"
        )
        train = "import net\nprint('loss:', net.K)"
        first, again, changed = (self.output(script, train=train, net=f"K = {k}") for k in (100, 100, 1))
        self.assertEqual((again, first.split()[0], changed.split()[0]), (first, "100.0", "1.0"))

    def test_a_stored_command_that_tracked_an_installed_package_is_continued(self):
        package = self.folder / "site-packages" / "library.py"
        package.parent.mkdir()
        package.write_text("K = 1\n")
        (self.folder / "library.py").symlink_to(package)
        script = (
            "import wallaby\nfrom wallaby._study.plan import Plan\n{}\n"
            "s = wallaby.run('python3 train.py {{x}}', space={{'x': [1, 2]}}, metric='val_mse')\n"
            "print(s.path)"
        )
        train = "import library\nprint('val_mse:', library.K)"
        tracks_package = "Plan._sources_of_command = lambda plan: ['library.py', 'train.py']\n"
        first = self.output(script.format(tracks_package), train=train)
        self.assertEqual(self.output(script.format("")), first)

    def test_own_code_that_looks_installed_is_compared(self):
        self.folder /= "my-packages"
        metadata = self.folder / "net-1.dist-info"
        metadata.mkdir(parents=True)
        (metadata / "RECORD").write_text("net.py,h,6\n")
        (metadata / "direct_url.json").write_text('{"dir_info": {}, "url": "file:///net"}')
        script = (
            "import net, wallaby\n"
            "def f(config): return net.K\n"
            "print(wallaby.run(f, space={'x': [1, 2]}, metric='loss').best.value)"
        )
        self.assertEqual([self.output(script, net=f"K = {k}") for k in (1, 2)], ["1.0\n", "2.0\n"])

    def test_a_command_that_no_longer_imports_an_own_file_is_a_new_study(self):
        package = self.folder / "site-packages" / "library.py"
        package.parent.mkdir()
        package.write_text("")
        script = (
            "import wallaby\nfrom wallaby._study.plan import Plan\n{}\n"
            "print(wallaby.run('python3 train.py {{x}}', space={{'x': [1, 2]}}, metric='loss').path)"
        )
        tracks_more = "Plan._sources_of_command = lambda it: ['net.py', 'site-packages/library.py', 'train.py']"
        first = self.output(script.format(tracks_more), train="print('loss: 1')", net="")
        self.assertNotEqual(self.output(script.format("")), first)

    def test_changed_data_behind_a_glob_starts_a_new_study_and_the_old_data_finds_the_old_one(self):
        script = (
            "import wallaby\n"
            "s = wallaby.run('linear', data='part-*.csv', target='y', trials=2, epochs=1, name='s')\n"
            "print(s.path, s.best.value)"
        )

        def run(slope):
            rows = "".join(f"{i},{slope * i + 0.5}\n" for i in range(100))
            (self.folder / "part-0.csv").write_text("x,y\n" + rows)
            return self.output(script).split()

        first, changed, again = run(1), run(1000), run(1)
        self.assertEqual((changed[0], again), (first[0] + "-2", first))
        self.assertNotEqual(changed[1], first[1])

    def test_asking_for_cuda_before_the_study_does_not_break_trials(self):
        script = (
            "import os, torch, wallaby\ntorch.cuda.is_available()\n"
            "def f(config):\n    return torch.cuda.is_available() * int(os.environ['CUDA_VISIBLE_DEVICES'])\n"
            "print(wallaby.run(f, space={'x': [None]}, metric='loss').best.value)"
        )
        self.assertEqual(self.output(script, torch=SPOILS_FORKS), "4.0\n")

    def test_a_forked_trial_dies_with_its_caller(self):
        script = (
            "import os, pathlib, time, wallaby\n"
            "def f(config):\n    pathlib.Path('pid').write_text(str(os.getpid()))\n"
            "    time.sleep(0.5)\n    os.kill(os.getppid(), 9)\n    time.sleep(100)\n"
            "wallaby.run(f, space={'x': [1]}, metric='loss', settings={'code.working_directory': 'shared'})"
        )
        self.assertRaises(subprocess.CalledProcessError, self.output, script)
        process, deadline = (self.folder / "pid").read_text(), time.monotonic() + 30
        while os.path.exists(f"/proc/{process}/cwd"):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
