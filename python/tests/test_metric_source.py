"""A metric has one source: ambiguous output stops the study, and what the message advises works."""

import json
import re

from projects import Project

# The good model wins by its total, and the bad one by its last row.
SCORES = """
import sys

model = sys.argv[1]
scores = {"all": 0.8, "cat": 0.9, "dog": 0.7} if model == "good" else {"all": 0.5, "cat": 0.1, "dog": 0.95}
"""

ROWS = {
    "table": "print('Class  Images  f1')\nfor name, f1 in scores.items(): print(f'{name:>5}  {100:>6}  {f1}')",
    "dictionaries": "for name, f1 in scores.items(): print({'class': name, 'model': model, 'f1': f1})",
    "headings": "for name, f1 in scores.items(): print(f'[{name}]\\nf1: {f1}')",
    "one line": "print('f1:', *scores.values())",
}

FUNCTION = """
import wallaby


def train(config):
    accuracy, loss = (0.9, 0.3) if config["model"] == "good" else (0.2, 2.0)
    wallaby.report(accuracy=accuracy, loss=loss)
    wallaby.report(accuracy=accuracy / 2, loss=loss)
    return {}
"""


class MetricSource(Project):
    def study(self, model, *objective, epochs=1):
        lines = ["[model]", model, "[search.space]", "model = ['bad', 'good']", "[budget]", f"epochs = {epochs}"]
        self.write("study.toml", "\n".join([*lines, "[objective]", "direction = 'maximize'", *objective]))

    def command(self, *objective, epochs=1):
        self.study("command = 'python3 train.py {model}'", "metric = 'f1'", *objective, epochs=epochs)

    def run_study(self):
        """What the run has said, and its winner with its value."""
        run = f"run{len(list(self.project.glob('run*')))}"
        done = self.call("run", "study.toml", "--run", run, "--plain")
        best = self.call("best", run, "--json")
        best = json.loads(best.stdout) if best.returncode == 0 else None
        return done.stdout + done.stderr, best and (best["config"]["model"], best["objective"])

    def offered_patterns(self):
        said, winner = self.run_study()
        self.assertIsNone(winner, said)
        return list(dict.fromkeys(re.findall(r"(?m)  (pattern = .*)$", said)))

    def test_values_without_the_metric_of_a_limit_get_a_warning(self):
        in_file = ["file = 'm.jsonl'"]
        ways = {
            "printed": ("print(*(f'{k}: {v}' for k, v in row.items()))", []),
            "reported": ("wallaby.report(**row)", []),
            "written": ("print(json.dumps(row), file=open(wallaby.folder() / 'm.jsonl', 'a'))", in_file),
        }
        for way, (give, keys) in ways.items():
            for first, warns in [("", True), ("latency=10", False)]:
                with self.subTest(way=way, warns=warns):
                    rows = f"dict(epoch=1, f1=0.9, {first}), dict(epoch=2, f1=0.5), dict(epoch=2, latency=10)"
                    self.write("train.py", f"import json, wallaby\nfor row in {rows}: {give}")
                    self.command("limits = ['latency < 20']", *keys, epochs="'any'")
                    said, winner = self.run_study()
                    self.assertEqual(winner[1], 0.5 if warns else 0.9, said)
                    self.assertEqual('some values of "f1" came without "latency"' in said, warns, said)

    def test_each_offered_pattern_ranks_by_its_row(self):
        for form, code in ROWS.items():
            with self.subTest(form):
                self.write("train.py", SCORES + code)
                self.command()
                winners = []
                for pattern in self.offered_patterns()[:3]:
                    self.command(pattern)
                    winners.append(self.run_study()[1])
                self.assertEqual(winners, [("good", 0.8), ("good", 0.9), ("bad", 0.95)])

    def test_a_metric_that_is_not_found_comes_with_a_pattern(self):
        self.write("train.py", SCORES + "print('f1 rose to', scores['all'])")
        self.command()
        self.command(self.offered_patterns()[0])
        self.assertEqual(self.run_study()[1], ("good", 0.8))

    def test_a_pattern_that_is_too_wide_is_refined_over_several_epochs(self):
        code = "for epoch in (1, 2, 3):\n    for f1 in scores.values(): print(f'epoch {epoch} got {f1 / epoch}')"
        self.write("train.py", SCORES + code)
        self.command(r"pattern = 'got (\S+)'", epochs=3)
        winners = []
        for pattern in self.offered_patterns()[:3]:
            self.command(pattern, epochs=3)
            winners.append(self.run_study()[1])
        self.assertEqual(winners, [("good", 0.8), ("good", 0.9), ("bad", 0.95)])

    def test_a_progression_needs_no_pattern(self):
        self.write(
            "train.py", SCORES + "for epoch in (2, 1): print(f\"epoch {3 - epoch} f1 {scores['all'] / epoch}\")"
        )
        for epochs in (1, 2):
            self.command(epochs=epochs)
            said, winner = self.run_study()
            self.assertEqual(winner, ("good", 0.8))
            self.assertNotIn("warning", said)

    def test_a_return_value_that_contradicts_the_reports_is_said(self):
        for returned, objective, warning, winner in [
            ("loss", [], 'returned its reported "loss"', ("bad", 2.0)),
            ("accuracy + 1", [], 'never reported as "accuracy"', ("good", 1.9)),
            ("accuracy + 1", ["epoch = 'best'"], 'never reported as "accuracy"', ("good", 0.9)),
            ("accuracy", [], None, ("good", 0.9)),
            ("None", [], None, ("good", 0.9)),
        ]:
            with self.subTest(returned):
                self.write("train.py", FUNCTION.format(returned))
                self.study("function = 'train.py:train'", "metric = 'accuracy'", *objective, epochs=2)
                said, found = self.run_study()
                self.assertEqual(found, winner)
                self.assertEqual("returned" in said, warning is not None, said)
                self.assertIn(warning or "", said)

    def test_the_returned_metric_can_be_made_the_objective(self):
        self.write("train.py", FUNCTION.format("loss"))
        self.study("function = 'train.py:train'", "metric = 'loss'", epochs=2)
        said, winner = self.run_study()
        self.assertEqual(winner, ("bad", 2.0))
        self.assertNotIn("returned", said)
