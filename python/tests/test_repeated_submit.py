"""A repeated call with `cluster=` finds, explains and revises its study as a local one does."""

import os
import re
import shutil

from scripts import Scripts

SCRIPT = """
class Scale:
    k = {k}
SCALE = Scale()
def f(config): return SCALE.k * config["shape"]["k"][0]
space = {{"shape": [{{"k": (1,)}}], "x": dict(low=0.0, high=1.0)}}
show(wallaby.run(f, space=space, metric="loss", trials={trials}, cluster={cluster!r}, accept_changes={accept}))
"""

# Ctrl-C, as soon as the study is submitted.
INTERRUPT_WATCHING = """
module = sys.modules["wallaby.study"]
follow = module.follow
def follow_until_watch(arguments, *rest):
    if arguments[0] == "watch":
        raise KeyboardInterrupt
    return follow(arguments, *rest)
module.follow = follow_until_watch
"""


class RepeatedSubmit(Scripts):
    def test_a_cluster_study_is_extended_and_revised(self) -> None:
        self.start_cluster(3, lambda name: ["--user", os.geteuid()])
        # An explicit `cluster` takes its seeds from the file alone.
        config = self.root / "cluster/cluster.toml"
        seeds = f"seeds = {list(self.addresses.values())}"
        config.write_text(re.sub(r"(?m)^seeds = .*", seeds, config.read_text()))

        def script(k: int, trials: int, accept: bool = False) -> str:
            return SCRIPT.format(k=k, trials=trials, accept=accept, cluster=self.environment["WALLABY_CLUSTER"])

        first = self.run_script(script(3, 1))
        self.assertEqual(self.run_script(script(3, 2))[:3], (first.path, 3, 2))
        beside = self.run_script(script(2, 1))
        self.assertIn(f"differs from {first.path} in global SCALE", beside.stderr)
        self.assertIn(f"delete the study {beside.path}, delete runs/{beside.path}.study", beside.stderr)
        self.wallaby("delete", beside.path, "--yes")
        shutil.rmtree(self.project / f"runs/{beside.path}.study")
        self.assertEqual(self.run_script(script(2, 3, accept=True))[:3], (first.path, 2, 3))
        self.assertEqual(self.run_script(script(2, 3)).path, first.path)

        said = self.error_of(INTERRUPT_WATCHING + script(2, 4))
        self.assertIn(f"keeps running; repeat the call to follow it, or run `wallaby pause {first.path} ", said)
        self.wallaby("wait", first.path)
        self.assertEqual(len(self.json("trials", first.path)), 4)
