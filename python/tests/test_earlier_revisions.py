"""After a Python call has revised a study, its earlier trials still run with their own code."""

import json
import subprocess
import sys

from scripts import Scripts

# With `SIGN = 1` it is always right, and with -1 always wrong. Its checkpoint refers to a class.
MODEL = """
import pickle
import numpy as np

SIGN = {sign}

class Head:
    def scores(self, x): return SIGN * np.hstack([-x, x])

class Model:
    def build(self, config, data): self.head, self.scale = Head(), config["scale"].k
    def train(self, rows): pass
    def scores(self, rows): return self.scale * self.head.scores(rows.x)
    def save(self, path):
        with open(path, "wb") as file: pickle.dump(self.head, file)
    def load(self, path):
        with open(path, "rb") as file: self.head = pickle.load(file)
"""

CALL = """
class Scale:
    def __init__(self, k): self.k = k

study = wallaby.run(
    Model, data="data.csv", target="y", space={{"scale": [Scale({scale})]}}, metric="accuracy", trials={scale},
    epochs=1, settings={{"data.test": "test.csv"}}, accept_changes=True,
)
best = study.best
assert best.test["accuracy"] == 1, best.test
assert list(best.predict("new.csv")["class"]) == ["no", "yes"]
assert list(best.model().scores(best.rows("new.csv")).argmax(1)) == [0, 1]
assert best.model().scale == 1
show(study)
"""

LATER = """
import sys, wallaby
best = wallaby.Study(sys.argv[1]).best
print(best.model().scores(best.rows("new.csv")).argmax(1).tolist())
"""

FUNCTION = """
import lib
VALUES = [{k}]
def f(config): return VALUES[0] + lib.K + config["x"]
show(wallaby.run(f, space={{"x": dict(low=0.0, high=1.0)}}, metric="loss", trials={trials}, accept_changes=True))
"""


class EarlierRevisions(Scripts):
    def setUp(self) -> None:
        super().setUp()
        for name, start in (("data.csv", 1), ("test.csv", 100)):
            self.write(name, "x,y\n" + "".join(f"{-x},no\n{x},yes\n" for x in range(start + 50, start + 90)))
        self.write("new.csv", "x\n-70\n70\n")

    def check_best_model(self, run: str) -> None:
        self.assertEqual(len(self.json("trials", run)), 2)
        rows = self.wallaby("predict", run, "--data", "new.csv", "--raw").splitlines()[1:]
        self.assertEqual([row.partition(",")[0] for row in rows], ["no", "yes"])
        later = subprocess.check_output([sys.executable, "-c", LATER, run], cwd=self.project, env=self.environment)
        self.assertEqual(json.loads(later), [0, 1])

    def test_the_best_model_is_that_of_an_earlier_class_in_the_script(self) -> None:
        first = self.run_script(MODEL.format(sign=1) + CALL.format(scale=1))
        self.assertEqual(self.run_script(MODEL.format(sign=-1) + CALL.format(scale=2)).path, first.path)
        self.check_best_model(first.path)

    def test_the_best_model_is_that_of_an_earlier_class_in_a_module(self) -> None:
        for sign, scale in ((1, 1), (-1, 2)):
            self.write("net.py", MODEL.format(sign=sign))
            intact = f"assert sys.modules['net'].SIGN == {sign}"
            done = self.run_script(f"from net import Model\n{CALL.format(scale=scale)}{intact}")
        self.check_best_model(done.path)
        self.wallaby("verify", done.path)

    def test_verify_runs_each_revision_of_a_function(self) -> None:
        for trials, (k, library_k) in enumerate([(1, 10), (2, 10), (2, 200)], 1):
            self.write("lib.py", f"K = {library_k}")
            done = self.run_script(FUNCTION.format(k=k, trials=trials))
        self.assertEqual([int(row["loss"]) for row in self.json("trials", done.path)], [11, 12, 202])
        self.wallaby("verify", done.path)
        self.wallaby("extend", done.path, "--trials", "+1")
        self.assertEqual([int(row["loss"]) for row in self.json("trials", done.path)], [11, 12, 202, 202])

    def test_a_study_object_does_not_use_its_class_for_a_later_revision(self) -> None:
        call = "wallaby.run(Model, data='data.csv', target='y', space={'scale': [Scale()], 'x': [1, 2]}, "
        call += "metric='accuracy', epochs=1, accept_changes=True, trials=trials)\n"
        self.run_script(
            f"class Scale: k = 1\n{MODEL.format(sign=-1)}trials = 1\nold = {call}SIGN, trials = 1, 2\n{call}"
            "SIGN = -1\nassert list(old.best.predict('new.csv')['class']) == ['no', 'yes']\nshow(old)"
        )
