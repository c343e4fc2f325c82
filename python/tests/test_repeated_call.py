"""A repeated call finds its study or says why not, and the advice that it gives works."""

import itertools
import json
import re
import shutil
import sys

from scripts import Scripts


def script(k: int = 1, head: str = "", use: str = "0", high: float = 1.0, **arguments: object) -> str:
    arguments = {"space": {"x": dict(low=0.0, high=high)}, "metric": "loss", "trials": 1, **arguments}
    return f"{head}\nK = {k}\ndef f(config):\n    {use}\n    return K\nshow(wallaby.run(f, **{arguments}))\n"


LOOP = """
with wallaby.Loop({{"x": dict(low=0.0, high={high})}}, "loss", trials={trials}, accept_changes={accept}) as loop:
    for trial in loop:
        trial.tell(1)
show(loop.study)
"""


class RepeatedCall(Scripts):
    def test_a_new_study_names_what_differs(self) -> None:
        first = self.run_script(script())
        self.assertRegex(first.stderr, f"new study .*in {first.path}")
        second = self.run_script(script(k=2, high=2.0, seed=1))
        self.assertIn(f"differs from {first.path} in seed, space.x, global K, so", second.stderr)
        self.assertNotIn("to continue that one", second.stderr)
        again = self.run_script(script())
        self.assertEqual(again.path, first.path)
        self.assertIn("already finished", again.stderr)
        self.assertNotIn("not compared with", again.stderr)

    def test_going_to_several_epochs_is_explained(self) -> None:
        self.run_script(script())
        self.assertIn("with more each report is an epoch", self.run_script(script(epochs=2)).stderr)

    def test_budgets_do_not_decide_the_study(self) -> None:
        first = self.run_script(script(settings={"budget.wall_clock": "1h", "budget.stall": "10m"}))
        second = self.run_script(script(trials=2, settings={"budget.wall_clock": "2h"}))
        self.assertEqual((second.path, second.trials), (first.path, 2))

    def test_a_limit_that_the_call_no_longer_states_is_lifted(self) -> None:
        first = self.run_script(script(trials=5, slots=1, settings={"budget.target": 2}))
        self.assertLess(first.trials, 5)
        second = self.run_script(script(trials=5, slots=1))
        self.assertEqual((second.path, second.trials), (first.path, 5))
        self.assertNotIn("keeps its", second.stderr)

    def test_changed_arguments_are_named_whatever_reads_them(self) -> None:
        self.write("options.py", "import sys\nK = sys.argv[1]")
        parse = "parser = argparse.ArgumentParser(); parser.add_argument('k'); parser.parse_args()"
        for use in ["sys.argv[1]", parse, "import options", "0"]:
            with self.subTest(use):
                first, second = (
                    self.run_script(script(head=f"import argparse\nsys.argv[1:] = ['{k}']", use=use))
                    for k in (1, 50)
                )
                self.assertEqual(second.path, first.path)
                self.assertIn("started: command-line arguments", second.stderr)

    def test_values_of_a_thread_or_context_are_named(self) -> None:
        head = "import contextvars, threading\nlocal, variable = threading.local(), contextvars.ContextVar('v')"
        self.run_script(script(head=head, use="local, variable"))
        again = self.run_script(script(head=head, use="local, variable"))
        self.assertRegex(again.stderr, "not compared with .*global local .*global variable")

    def test_a_value_that_is_read_from_the_main_module_is_compared(self) -> None:
        for use in ["sys.modules['__main__'].J", "sys.modules[__name__].J", "from __main__ import J"]:
            with self.subTest(use):
                first, second, third = (self.run_script(script(head=f"J = {j}", use=use)) for j in (1, 2, 2))
                self.assertIn(f"differs from {first.path} in global J", second.stderr)
                self.assertRegex(third.stderr, "not compared with .*in the module __main__")

    def test_a_study_continues_with_and_without_forks(self) -> None:
        thread = "import threading\nthreading.Thread(target=threading.Event().wait, daemon=True).start()\n"
        # With the patch, a function that can run in forks is not stored.
        for patch, heads in itertools.product(["", "import math\nmath.k = 1\n"], [("", thread), (thread, "")]):
            with self.subTest(patch=patch, heads=heads):
                name = f"f{len(patch)}-{len(heads[0])}"
                first = self.run_script(script(head=patch + heads[0], name=name))
                second = self.run_script(script(head=patch + heads[1], name=name, trials=2))
                self.assertEqual(second.path, first.path)
                self.assertEqual([row["end"] for row in self.json("trials", first.path)], ["completed"] * 2)

    def test_retry_uses_new_processes_once_forks_are_unsafe(self) -> None:
        done = self.run_script(
            "import os, threading\nos.mkdir('a')\n"
            "def f(config): return len(os.listdir(config['x'][0])) + config['x'][1]\n"
            "study = wallaby.run(f, space={'x': [('a', 2), ('b', 1)]}, metric='loss')\nos.mkdir('b')\n"
            "threading.Thread(target=threading.Event().wait, daemon=True).start()\nstudy.retry()\nshow(study)"
        )
        self.assertEqual(done.best, 1)

    def test_what_was_not_compared_or_may_have_changed_is_named(self) -> None:
        options = {"head": "rows = (i for i in [1])", "use": "rows, open('data.txt').close()"}
        self.write("data.txt", "a")
        first = self.run_script(script(**options))
        self.assertNotIn("not compared with", first.stderr)
        self.write("data.txt", "b")
        second = self.run_script(script(**options))
        self.assertIn(f"not compared with {first.path}: global rows (generator)", second.stderr)
        self.assertIn(f"changed since {first.path} started: file data.txt", second.stderr)
        self.assertNotEqual(self.run_script(script(name="other", **options)).path, first.path)

    def test_a_changed_file_is_named_once_however_its_path_is_built(self) -> None:
        reads = {
            "lib/a.yaml": "pathlib.Path(__file__).parent / 'a.yaml'",
            "lib/b.json": "f'{os.path.dirname(__file__)}/b.json'",
            "lib/c.txt": "'%s/c.txt' % os.path.dirname(__file__)",
            "d.json": "pathlib.Path(__file__).parents[1] / 'd.json'",
        }
        self.write("lib/eager.py", f"import os, pathlib\ndef paths(): return {', '.join(reads.values())}")
        self.write("lib/lazy.py", "import pathlib\nPATH = pathlib.Path(__file__).with_name('e.json')")
        files = [*reads, "lib/e.json", "computed.txt", "rows/39.csv"]
        for name in files + [f"rows/{index}.csv" for index in range(39)]:
            self.write(name, "1")
        head = "from lib.eager import paths\nROWS = [f'rows/{index}.csv' for index in range(40)]"
        call = script(head=head, use="import lib.lazy; paths(), ROWS", settings={"code.include": ["comp*.txt"]})
        first = self.run_script(call)
        self.assertNotIn(" since ", self.run_script(call).stderr)
        for name in files:
            self.write(name, "2")
        second = self.run_script(call)
        self.assertEqual(second.path, first.path)
        (names,) = re.findall(r" since .* started.*?: (.*?);", second.stderr)
        expected = [f"file {name}" for name in files[:-1]] + ["files listed after rows/31.csv"]
        self.assertCountEqual(names.split(", "), expected)

    def test_strings_beyond_the_limit_are_named_as_not_compared(self) -> None:
        call = script(head="ROWS = [{'text': str(index)} for index in range(20_001)]", use="ROWS")
        self.run_script(call)
        self.assertIn("files named after the first 20,000 strings", self.run_script(call).stderr)

    def test_a_command_is_told_of_a_modified_file_that_is_not_tracked(self) -> None:
        self.write("train.py", "print('loss:', open('model.json').read())")
        self.write("model.json", "1")
        call = f"show(wallaby.run('{sys.executable} train.py {{x}}', space={{'x': [1, 2]}}, metric='loss'))"
        first = self.run_script(call)
        self.assertNotIn(" since ", self.run_script(call).stderr)
        self.write("model.json", "2")
        second = self.run_script(call)
        self.assertEqual((second.path, second.best), (first.path, 1))
        self.assertIn(f"modified since {first.path} last ran, and not tracked: model.json;", second.stderr)


class Revisions(Scripts):
    def test_the_advice_continues_the_earlier_study_which_then_belongs_to_the_new_code(self) -> None:
        first = self.run_script(script(k=2))
        beside = self.run_script(script(high=2.0, trials=2))
        (folder,) = re.findall(r"delete (\S+) and repeat the call with accept_changes=True", beside.stderr)
        shutil.rmtree(self.project / folder)
        revised = self.run_script(script(high=2.0, trials=2, accept_changes=True))
        self.assertEqual(revised[:3], (first.path, 1, 2))
        self.assertEqual(len({row["revision"] for row in self.json("trials", first.path)}), 2)
        self.assertEqual(self.run_script(script(high=2.0, trials=2))[:3], revised[:3])
        old = self.run_script(script(k=2))
        self.assertEqual((old.best, old.trials), (2, 1))
        self.assertIn(f"differs from {first.path}", old.stderr)

    def test_a_rejected_revision_changes_nothing(self) -> None:
        first = self.run_script(script())
        before = self.study_files(first.path)
        self.assertIn("a change of seed", self.error_of(script(k=2, seed=1, accept_changes=True)))
        self.assertIn("space.x", self.error_of(script(k=2, high=-1.0, accept_changes=True)))
        self.assertEqual(self.study_files(first.path), before)

    def test_an_interrupted_revision_belongs_to_no_code_until_it_is_repeated(self) -> None:
        first = self.run_script(script())
        path = self.project / f"{first.path}.study/.manifest.json"
        path.write_text(json.dumps({**json.loads(path.read_text()), "is_revising": True}))
        beside = self.run_script(script())
        self.assertIn("interrupted revision", beside.stderr)
        shutil.rmtree(self.project / beside.path)
        self.assertEqual(self.run_script(script(accept_changes=True)).path, first.path)

    def test_retry_runs_the_fixed_function(self) -> None:
        done = self.run_script(
            "K = 0\ndef f(config): return 1 / (K + config['x'])\n"
            "arguments = dict(space={'x': [0, 1]}, metric='loss', direction='maximize', sampler='grid')\n"
            "study = wallaby.run(f, **arguments)\nK = 0.5\n"
            "try:\n    study.retry()\nexcept wallaby.StudyFailed as error:\n    print(error, file=sys.stderr)\n"
            "def f(config): return 2 / (K + config['x'])\n"
            "study.retry(accept_changes=True)\n"
            "assert study.best.revision, study.best.revision\n"
            "assert wallaby.run(f, **arguments).path == study.path\nshow(study)"
        )
        self.assertIn("retry(accept_changes=True)", done.stderr)
        self.assertEqual((done.best, done.trials), (4, 2))

    def test_the_advice_after_a_failed_trial_works_in_a_script(self) -> None:
        text = "def f(config): return 1 / ({} + config['x'])\n"
        text += (
            "study = wallaby.run(f, space={{'x': [0, 1]}}, metric='loss', direction='maximize'{})\n{}show(study)"
        )
        first = self.run_script(text.format(0, "", ""))
        self.assertIn("repeat the call with `accept_changes=True` before `study.retry()`", first.stderr)
        self.assertNotIn("wallaby retry", first.stderr)
        fixed = self.run_script(text.format(0.5, ", accept_changes=True", "study.retry()\n"))
        self.assertEqual(fixed[:3], (first.path, 2, 2))

    def test_the_old_code_does_not_get_a_study_that_the_command_line_has_revised(self) -> None:
        def call(**arguments: object) -> str:
            return script(head="import lib", use="return lib.K", high=1.0, **arguments)

        self.write("lib.py", "K = 100")
        first = self.run_script(call())
        self.write("lib.py", "K = 2000")
        self.wallaby("extend", first.path, "--trials", "+1", "--accept-changes")
        self.write("lib.py", "K = 100")
        for trials in (1, 3):
            error = self.error_of(call(trials=trials))
            self.assertIn("`accept_changes=True` continues", error)
            self.assertNotIn("--accept-changes", error)
        self.assertEqual(self.run_script(call(trials=3, accept_changes=True))[:3], (first.path, 100, 3))
        self.assertEqual(self.run_script(call(trials=3)).path, first.path)

    def test_a_retry_of_nothing_does_not_give_the_study_to_the_new_code(self) -> None:
        call = "wallaby.run(f, space={'x': [0]}, metric='loss')"
        done = self.run_script(
            f"K = 1\ndef f(config): return K\nstudy = {call}\nK = 2\n"
            f"study.retry(accept_changes=True)\nshow({call})"
        )
        self.assertEqual(done.best, 2)

    def test_a_loop_continues_with_a_wider_range(self) -> None:
        first = self.run_script(LOOP.format(high=1.0, trials=1, accept=False))
        self.assertRegex(first.stderr, f"new study .*in {first.path}")
        self.assertIn("space.x", self.error_of(LOOP.format(high=-1.0, trials=2, accept=True)))
        second = self.run_script(LOOP.format(high=2.0, trials=2, accept=True))
        self.assertEqual((second.path, second.trials), (first.path, 2))
        self.assertEqual(self.run_script(LOOP.format(high=2.0, trials=2, accept=False)).path, first.path)
