"""`submit --env`, and the groups of user code."""

import functools
import os
import pathlib
import tarfile
import unittest
from unittest import mock

from projects import Project

import wallaby

TOKEN = "hf_" + "0123456789" * 2

STUDY = """
study.name = "s"
model.command = "sh train.sh {x}"
search = { sampler = "random", space.x = { low = 0.0, high = 1.0 } }
objective.metric = "loss"
budget.trials = 2
"""

SCRIPT = """
echo "token $TOKEN, groups $(id -G)"
if [ "$WALLABY_TRIAL" = 1 ]; then echo "Error: $TOKEN is refused" >&2; exit 1; fi
echo $TOKEN loss=${#TOKEN}
"""


class Variables(Project):
    def setUp(self):
        super().setUp()
        self.write("study.toml", STUDY)
        self.write("train.sh", SCRIPT)

    def values(self):
        self.wallaby("wait", "s")
        return [it["objective"] for it in sorted(self.json("trials", "s"), key=lambda it: it["trial"])]

    def test_a_value_outlives_all_processes_can_be_replaced_and_is_written_nowhere(self):
        self.start_cluster(3, lambda _: ["--user", os.geteuid()])
        self.assertIn("--env TOKEN: it is not set", self.refusal("submit", "study.toml", "--env=TOKEN"))
        self.assertNotIn(TOKEN, self.refusal("submit", "study.toml", f"--env=TOKEN={TOKEN}"))
        self.environment["TOKEN"] = TOKEN
        self.wallaby("submit", "study.toml", "--env=TOKEN")
        del self.environment["TOKEN"]
        self.assertEqual(self.values(), [23, None])
        for name, node in list(self.nodes.items()):
            node.kill()
            node.wait()
            self.start_node(name)
        self.wallaby("wait", "s")
        self.wallaby("extend", "s", "--trials=3")
        self.assertEqual(self.values(), [23, None, 23])

        self.environment["TOKEN"] = TOKEN + "new"
        self.assertIn("keeps the variables", self.call("submit", "study.toml", "--env=TOKEN").stderr)
        self.wallaby("submit", "study.toml", "--env=TOKEN", "--accept-changes", "--set=budget.trials=4")
        self.assertEqual(self.values(), [23, None, 23, 26])

        self.assertIn("token $TOKEN,", self.wallaby("logs", "s", 0))
        self.assertIn("$TOKEN is refused", str(self.json("trials", "s")))
        self.wallaby("fetch", "s", "../fetched")
        for node in self.nodes.values():
            node.kill()
            node.wait()
        files = [it for it in self.root.rglob("*") if it.is_file()]
        self.assertEqual([it for it in files if TOKEN.encode() in it.read_bytes()], [])

    def test_a_stored_study_still_has_its_value(self):
        with tarfile.open(pathlib.Path(__file__).parents[2] / "tests/fixtures/format-9-env.tar.gz") as archive:
            archive.extractall(self.root, filter="tar")
        self.environment["WALLABY_CLUSTER_SECRET_FILE"] = f"{self.root}/stored/cluster.secret"
        self.environment["USER"] = "operator"
        self.start_cluster(1, lambda _: ["--user", os.geteuid()])
        self.wallaby("wait", "s")
        self.wallaby("extend", "s", "--trials=2")
        self.assertEqual(self.values(), [42, 42])

    def test_a_function_that_holds_the_value_is_refused(self):
        with mock.patch.dict(os.environ, TOKEN=TOKEN), self.assertRaisesRegex(ValueError, "the value of TOKEN"):
            wallaby.run(functools.partial(print, TOKEN), cluster="c", env=["TOKEN"], folder=self.root / "runs")

    @unittest.skipUnless(os.geteuid() == 0, "only root starts programs as another user")
    def test_user_code_gets_the_named_groups(self):
        self.start_cluster(1, lambda _: ["--groups=4321,4322"], "/usr/bin/python3")
        self.wallaby("submit", "study.toml")
        self.values()
        self.assertRegex(self.wallaby("logs", "s", 0), r"groups 60\d{3} 4321 4322\n")
