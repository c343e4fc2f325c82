"""A cluster whose configuration has only the mirror and the secret, on machines at ever new addresses."""

import json
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import urllib.request

from projects import stored_bytes
from servers import free_port, free_ports
from test_spot import RUN, Spot


class Fleet(Spot):
    def start_fleet(self, count, *keys):
        self.wallaby("cluster", "init", self.root / "cluster")
        lines = ["[cluster]", 'secret_file = "cluster.secret"', f'mirror = "{self.mirror}"', *keys]
        self.environment["WALLABY_CLUSTER"] = str(self.write("../cluster/cluster.toml", "\n".join(lines)))
        self.addresses, self.flags = {}, lambda name: ["--python", self.python]
        self.add_nodes(count)
        self.wait_for(lambda: all("takes part" in (self.root / f"{it}.log").read_text() for it in self.nodes))
        self.wallaby("submit", "study.toml")
        self.wait_for((self.notes / "halted").exists)
        self.await_mirrored_halt()

    def add_nodes(self, count):
        new = {f"n{port}": f"127.0.0.1:{port}" for port in free_ports(count)}
        self.addresses.update(new)
        for name in new:
            self.start_node(name)

    def named(self, *roles):
        return [it["name"] for role in roles for it in self.json("nodes") if it["role"] == role]

    def finish(self):
        (self.notes / "go").touch()
        self.wait_for(lambda: '"ended"' in self.call("status", "study", "--json").stdout, 240, 1)
        starts = (self.notes / "starts").read_text()
        self.assertEqual(set(starts.split()[1:]) - {"20", "25", "30", "40"}, set())
        self.check(starts, "study")
        self.assertEqual(self.wallaby("events").count("was restored from its mirror"), 1)

    def test_new_nodes_and_a_client_meet_at_the_mirror(self):
        self.start_fleet(3)
        self.wallaby("backup", self.root / "backup.tar")
        self.destroy(list(self.nodes))
        self.assertIn("it names no node with this secret that responds", self.refusal("status"))
        restore = ("restore", self.root / "backup.tar", "--data", self.root / "new", "--listen", "127.0.0.1:1")
        self.assertIn("a restored backup would not be mirrored", self.refusal(*restore))
        self.add_nodes(3)
        self.finish()
        self.wait_for(lambda: not list(self.root.glob("mirror/waiting/*")))

    def test_survivors_continue_by_themselves_and_an_old_leader_follows_them(self):
        self.start_fleet(5, 'recover_after = "5s"')
        leader, voter, _ = self.named("leader", "voter")
        self.nodes[leader].send_signal(signal.SIGSTOP)
        self.destroy([voter])
        self.wait_for(lambda: len(list(self.root.glob("mirror/replaced/*"))) == 1)
        self.nodes[leader].send_signal(signal.SIGCONT)
        self.finish()
        self.wait_for(lambda: [it["state"] for it in self.json("nodes")].count("alive") == 4, interval=1)

    def test_without_the_key_status_names_the_command_that_recovers(self):
        self.start_fleet(5)
        self.assertIn("no recovery is needed", self.refusal("recover", "--from-mirror"))
        self.destroy(self.named("voter"))
        self.recover_as_status_advises()

    def test_status_names_that_command_if_only_trainers_survive(self):
        self.start_fleet(4)
        self.destroy(self.named("leader", "voter"))
        self.add_nodes(2)
        # Unlike the survivor, a new node has never heard of the voters.
        self.environment["WALLABY_CLUSTER_SEEDS"] = list(self.addresses.values())[-1]
        self.wait_for(lambda: "no voter responds" in str(self.call("status")), interval=1)
        self.recover_as_status_advises()

    def recover_as_status_advises(self):
        advice = self.wait_for(lambda: re.search("`wallaby (recover .*?)`", str(self.call("status"))), interval=1)
        self.assertFalse((self.root / "mirror/replaced").exists())
        self.wallaby(*shlex.split(advice[1]))
        self.finish()


class Alarms(Spot):
    def test_a_failing_mirror_is_a_metric_and_an_event(self):
        address = f"127.0.0.1:{free_port()}"
        self.use(str(self.root / "volume/mirror"))
        (self.root / "volume").mkdir()
        self.submit(1, "--mirror", self.mirror, "--metrics", address)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def metrics():
            return opener.open(f"http://{address}/metrics").read().decode()

        self.wait_for(lambda: "wallaby_mirror_failing 0" in metrics())
        while (self.root / "volume").exists():
            shutil.rmtree(self.root / "volume", ignore_errors=True)
        self.wait_for(lambda: "mount its volume" in self.wallaby("events"), interval=1)
        self.assertIn("wallaby_mirror_failing 1", metrics())
        self.assertGreater(float(re.search(r"\nwallaby_mirror_lag_seconds (.*)", metrics())[1]), 15)
        (self.root / "volume").mkdir()
        self.wait_for(lambda: "the mirror has caught up" in self.wallaby("events"), interval=1)

    def test_the_documented_rules_fire(self):
        if not shutil.which("promtool"):
            self.skipTest("no promtool")
        page = (pathlib.Path(__file__).parents[2] / "docs/spot.md").read_text()
        self.write("rules.yml", re.search(r"```yaml\n(groups:.*?)```", page, re.S)[1])
        healthy = {"lag_seconds": 4, "failing": 0, "missing_blobs": 0}
        scenes = [
            (healthy, None),
            (healthy | {"lag_seconds": 400}, "MirrorBehind"),
            (healthy | {"failing": 1}, "MirrorFailing"),
            (healthy | {"missing_blobs": 1}, "MirrorFailing"),
            ({}, "MirrorNotWritten"),
        ]
        tests = [
            {
                "input_series": [
                    {"series": f"wallaby_mirror_{k}", "values": f"{v}x30"} for k, v in values.items()
                ],
                "alert_rule_test": [
                    {"eval_time": "20m", "alertname": name, "exp_alerts": [{}] * (name == firing)}
                    for name in ("MirrorBehind", "MirrorFailing", "MirrorNotWritten")
                ],
                "interval": "1m",
            }
            for values, firing in scenes
        ]
        path = self.write("test.yml", json.dumps({"rule_files": ["rules.yml"], "tests": tests}))
        done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_a_run_does_not_take_a_missing_volume_for_an_empty_mirror(self):
        self.use(str(self.root / "volume/mirror"))
        self.assertIn("volume does not exist: mount its volume", self.refusal(*RUN))
        self.assertFalse((self.root / "volume").exists())
        (self.root / "volume").mkdir()
        (self.notes / "go").touch()
        self.assertIn("is on the disk of the run folder", self.call(*RUN).stderr)


# Each trial leaves 20 MB of its own.
LARGE = """
import os, sys, wallaby

(wallaby.folder() / "model").write_bytes(sys.argv[1].encode() + os.urandom(20_000_000))
print("trained", sys.argv[1], flush=True)
wallaby.report(loss=int(sys.argv[1]))
"""


class OwnBlobs(Spot):
    def run_large_study(self):
        self.write("large.py", LARGE)
        model = f'model = {{ command = "{self.python} large.py {{x}}", resumes = "latest" }}'
        search = 'search = { sampler = "grid", space.x = [1, 2, 3, 4, 5, 6, 7, 8, 9] }'
        self.wallaby("submit", self.write("large.toml", f'{model}\n{search}\nobjective.metric = "loss"'))
        self.wallaby("wait", "large")
        self.wait_for(lambda: stored_bytes(self.mirror) > 180_000_000)

    def restore(self):
        self.destroy(self.nodes, signal.SIGTERM)
        self.flags = lambda name: ["--mirror", self.mirror, "--python", self.python]
        for name in self.addresses:
            self.start_node(name)
        self.wallaby("wait", "large")
        self.wallaby("fetch", "large", "fetched")
        self.assertEqual((self.project / "fetched/best/files/model").stat().st_size, 20_000_001)

    def logs(self):
        return "".join(it.read_text() for it in self.root.glob("*.log"))

    def test_each_node_uploads_its_blobs_and_downloads_only_a_share(self):
        self.start_cluster(3, lambda name: ["--mirror", self.mirror], python=self.python)
        self.run_large_study()
        self.assertEqual(list(self.root.glob("*/blobs/**/mirror")), [], "the leader has staged a blob")
        self.restore()

        def sizes():
            return [stored_bytes(self.root / name / "blobs") for name in self.nodes]

        self.wait_for(lambda: sum(sizes()) > 180_000_000 and min(sizes()) > 40_000_000)
        self.assertLess(max(sizes()), 180_000_000)
        self.assertIn("trained 9", self.wallaby("logs", "large", 8))

    def test_a_node_whose_mirror_is_another_folder_has_its_blobs_uploaded_by_the_leader(self):
        self.start_cluster(3, lambda name: ["--mirror", self.mirror], python=self.python, slots=0)
        (self.root / "own").mkdir()
        self.flags = lambda name: ["--mirror", self.root / "own/mirror", "--python", self.python]
        self.addresses["stray"] = f"127.0.0.1:{free_port()}"
        self.start_node("stray")
        self.wait_for(lambda: [it["state"] for it in self.json("nodes")] == ["alive"] * 4)
        self.run_large_study()
        self.assertIn("stray cannot upload, so its blobs pass through this node", self.logs())
        self.assertEqual(list(self.root.glob("own/mirror/objects/*")), [])
        self.restore()
