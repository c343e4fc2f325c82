"""A module that is edited after its import never passes for the code in its file."""

import json

from scripts import PRELUDE, Scripts

WARNING = "edited since this process imported it"

# `h.value()` is K in each.
HELPERS = {
    "body": "def value(): return K",
    "default": "def value(k=K): return k",
    "constant": "C = abs(K)\ndef value(): return C",
    "attribute": "class A: k = K\ndef value(): return A.k",
}
LAZY = "def f(config):\n    from h import value\n    return value()\n"
EAGER = "from h import value\ndef f(config):\n    return value()\n"
RELOAD = "import importlib; h = importlib.reload(sys.modules['h'])\n"


def call(name="f"):
    return f"show(wallaby.run(f, space={{'x': [1, 2]}}, metric='loss', trials=1, name={name!r}))\n"


def helper(k, kind="body"):
    return HELPERS[kind].replace("K", str(k))


def edit(text, file="h.py"):
    return f"with open({file!r}, 'w') as file: file.write({text!r})\n"


class LoadedModules(Scripts):
    def test_results_of_the_old_code_are_not_those_of_the_edited_file(self):
        for kind in HELPERS:
            with self.subTest(kind):
                self.write("h.py", helper(1, kind))
                old = self.run_script(LAZY + "f({})\n" + edit(helper(22, kind)) + call(kind))
                self.assertEqual(old.best, 1)
                self.assertIn(f"{WARNING}: h.py; trials run the old code", old.stderr)
                self.assertEqual(self.run_script(LAZY + call(kind)).best, 22)

    def test_a_reload_starts_a_study_of_the_new_code(self):
        self.write("h.py", helper(1, "constant"))
        done = self.execute(LAZY + "f({})\n" + edit(helper(22, "constant")) + call() + RELOAD + call())
        old, new = map(json.loads, done.stdout.splitlines())
        self.assertEqual((old[1], new[1], done.stderr.count(WARNING)), (1, 22, 1))

    def test_values_that_outlive_a_reload_are_not_those_of_the_files(self):
        self.write("h.py", "from g import C\ndef value(): return C")
        self.write("g.py", "C = 1")
        old = self.run_script(LAZY + "f({})\n" + edit("C = 22", "g.py") + RELOAD.replace("'h'", "'g'") + call())
        self.assertEqual((old.best, self.run_script(LAZY + call()).best), (1, 22))

    def test_an_edit_before_wallaby_is_imported(self):
        self.write("h.py", helper(1, "constant"))
        self.write("early.py", "import h\n" + edit(helper(22, "constant")) + PRELUDE + LAZY + call())
        old = self.run_script("import os; os.execv(sys.executable, [sys.executable, 'early.py'])")
        self.assertEqual((old.best, self.run_script(LAZY + call()).best), (1, 22))

    def test_the_command_line_does_not_continue_old_code_with_new(self):
        self.write("h.py", "from g import C\ndef value(): return C")
        self.write("g.py", "C = 1")
        old = self.run_script(EAGER + edit("C = 22", "g.py") + call())
        self.assertIn(f"{WARNING}: g.py", old.stderr)
        self.assertIn(b"only that process has the code", self.study_files(old.path)["study_code.py"])

    def test_a_name_from_before_a_reload_is_outdated(self):
        self.write("h.py", helper(1))
        self.assertIn(WARNING, self.run_script(EAGER + edit(helper(22)) + RELOAD + call()).stderr)

    def test_new_processes_run_the_edited_file(self):
        self.write("h.py", helper(1))
        outcome = self.run_script(EAGER + edit(helper(22)) + call(), forks=False)
        self.assertEqual(outcome.best, 22)
        self.assertIn("trials run the new code", outcome.stderr)

    def test_loading_comments_and_unused_modules_change_nothing(self):
        self.write("h.py", helper(1))
        self.write("plots.py", "C = 1")
        first = self.run_script(LAZY + call())
        edits = edit(f"# A comment.\n{helper(1)}") + edit("C = 2", "plots.py")
        second = self.run_script(LAZY + "import h, plots\n" + edits + call())
        self.assertEqual(second.path, first.path)
        self.assertNotIn(" since ", second.stderr)

    def test_an_assignment_to_a_lazily_imported_module_is_named(self):
        self.write("h.py", helper(1, "constant"))
        outcome = self.run_script(LAZY + "import h\nfor k in (1, 2):\n    h.C = k\n    " + call())
        self.assertRegex(outcome.stderr, "not compared with .* the variables of module h")

    def test_autoreload_keeps_a_module_current(self):
        self.environment["IPYTHONDIR"] = str(self.project / ".ipython")
        for kind in HELPERS:
            with self.subTest(kind):
                self.write("h.py", helper(1, kind))
                cells = [
                    "%load_ext autoreload\n%autoreload 2",
                    LAZY + "f({});",
                    edit(helper(22, kind)),
                    call(kind),
                ]
                outcome = self.run_script(
                    "from IPython import InteractiveShell\n"
                    "shell = InteractiveShell.instance(user_ns={'show': show, 'wallaby': wallaby})\n"
                    f"for cell in {cells}: shell.run_cell(cell).raise_error()\n"
                )
                self.assertEqual(outcome.best, 22)
                self.assertNotIn(WARNING, outcome.stderr)
