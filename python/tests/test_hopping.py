"""Hopping on real nodes: shards in place, shards in S3, and large checkpoints."""

import importlib.util
import os
import pathlib
import re
import subprocess
import sys
import unittest

from projects import Project, stored_bytes
from servers import free_ports

MODEL = """
import hashlib, os, random, time

class Model:
    def build(self, config, data):
        self.state = str(config["x"])
    def train(self, rows):
        time.sleep(self.config["seconds"])
        for path in rows.paths:
            self.state = hashlib.sha256(self.state.encode() + open(path, "rb").read()).hexdigest()
    def validate(self, rows):
        return {"loss": int(self.state[:4], 16), "samples": 1}
    def save(self, path):
        with open(path, "wb") as file:
            file.write(self.state.encode())
            file.write(random.Random(0).randbytes(self.config["frozen"]))
            file.write(random.Random(self.state).randbytes(self.config["changing"]))
    def load(self, path):
        self.state = open(path, "rb").read(64).decode()
"""

STUDY = """
study.name = "s"
data = {{ format = "files", path = "{folder}/train-*.bin", validation = "{folder}/val.bin" }}
model = {{ class = "model.py:Model", seconds = 0.0, frozen = 0, changing = 0 }}
search.space.x = [1, 2, 3]
budget.epochs = 2
"""

SHARD_BYTES = 200_000


def content(name):
    return name.encode().ljust(100 if name == "val.bin" else SHARD_BYTES)


class Hopping(Project):
    def setUp(self):
        super().setUp()
        self.write("model.py", MODEL)
        self.write("study.toml", STUDY.format(folder=f"{self.root}/disks/*"))

    def start_with_shards(self, nodes, *more):
        """Each node can see only its own two shards."""
        for at in range(nodes):
            disk = self.root / f"disks/n{at}"
            disk.mkdir(parents=True)
            for name in [f"train-{2 * at}.bin", f"train-{2 * at + 1}.bin", *["val.bin"][at:]]:
                (disk / name).write_bytes(content(name))
        # Other accounts may be unable to read this virtual environment.
        python = os.path.realpath(sys.executable)
        self.start_cluster(nodes, lambda name: ["--data-roots", self.root / "disks" / name, *more], python)

    def local_states(self, *more):
        self.wallaby("run", "study.toml", "--run", self.root / "local", *more)
        return self.states(self.root / "local")

    def test_shards_stay_where_they_are_and_a_changed_one_is_named(self):
        self.start_with_shards(3)
        self.assertLess(self.json("submit", "study.toml")["bytes"], 50_000)
        self.end_of("s")
        self.assertEqual(self.states("s"), self.local_states())
        for name in self.nodes:
            self.assertLess(stored_bytes(self.root / name / "blobs"), SHARD_BYTES / 2)

        shard = self.root / "disks/n1/train-3.bin"
        shard.write_bytes(content("another"))
        self.assertIn("changed: n1/train-3.bin", self.refusal("submit", "study.toml"))
        self.wallaby("extend", "s", "--epochs", 3)
        paused = self.wait_for(lambda: (it := self.json("status", "s"))["phase"] == "paused" and it)
        self.assertIn("train-3.bin", paused["cause"])
        shard.write_bytes(content("train-3.bin"))
        self.wallaby("submit", "study.toml")
        self.assertEqual(self.end_of("s")["units_done"], 3 * 3 * 7)

    def test_with_replicas_a_lost_node_changes_no_result(self):
        self.start_with_shards(3, "--user", os.geteuid())
        self.wallaby("submit", "study.toml", "--set", "data.replicas=2", "--set", "model.seconds=0.2")
        self.wait_for(lambda: (it := self.json("status", "s"))["units_done"] >= 5 and it["data_lacking"] == 0)
        self.nodes["n2"].kill()
        self.end_of("s")
        self.assertEqual(self.states("s"), self.local_states())
        self.wait_for(lambda: [it for it in self.json("nodes") if it["state"] == "left"])
        self.assertIn("n2 may have more shards", self.refusal("submit", "study.toml", "--name", "other"))

    def test_large_checkpoints_move_only_for_hops_and_without_their_frozen_part(self):
        self.start_with_shards(4, "--user", os.geteuid())
        frozen, changing, hops = 40_000_000, 20_000_000, 4 * 2 - 1
        sizes = [f"--set=model.frozen={frozen}", f"--set=model.changing={changing}", "--set=search.space.x=[1]"]
        self.wallaby("submit", "study.toml", *sizes)
        status = self.end_of("s")
        self.assertLess(status["bytes_hopped"] + status["bytes_copied"], 3 * frozen + 1.5 * changing * hops)
        self.assertGreater(status["bytes_hopped"], 3 * frozen + changing * hops)
        self.assertEqual(self.states("s"), self.local_states(*sizes))
        self.wallaby("fetch", "s", self.root / "fetched")
        self.assertEqual(*((self.root / it / "best/model.state").read_bytes() for it in ("local", "fetched")))

    def test_each_s3_object_is_fetched_once_by_a_node(self):
        if not importlib.util.find_spec("moto") or os.geteuid():
            self.skipTest("needs moto, and root for a network namespace")
        if "ISOLATED" not in os.environ:
            inside = [
                "sh",
                "-c",
                'ip link set lo up && exec "$@"',
                "-",
                sys.executable,
                "-m",
                "unittest",
                self.id(),
            ]
            environment, here = {**os.environ, "ISOLATED": "1"}, pathlib.Path(__file__).parent
            done = subprocess.run(["unshare", "--net", *inside], env=environment, cwd=here, capture_output=True)
            return self.assertEqual(done.returncode, 0, done.stderr.decode())
        import boto3

        (port,) = free_ports(1)
        url, log = f"http://127.0.0.1:{port}", self.root / "s3.log"
        credentials = self.write("../credentials", "[default]\naws_access_key_id = a\naws_secret_access_key = b\n")
        aws = {"AWS_ENDPOINT_URL": url, "AWS_SHARED_CREDENTIALS_FILE": str(credentials)}
        os.environ.update(aws, AWS_EC2_METADATA_DISABLED="true", AWS_DEFAULT_REGION="us-east-1")
        self.environment.update(aws, AWS_EC2_METADATA_DISABLED="true")
        with open(log, "w") as file:
            command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)]
            server = subprocess.Popen(command, stdout=file, stderr=file)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        self.wait_for(lambda: "Running on" in log.read_text())
        s3, names = boto3.client("s3"), [*(f"train-{at}.bin" for at in range(6)), "val.bin"]
        s3.create_bucket(Bucket="sets")
        for name in names:
            s3.put_object(Bucket="sets", Key=f"a b/{name}", Body=content(name))

        self.write("study.toml", STUDY.format(folder="s3://sets/a b"))
        self.start_cluster(3, lambda name: ["--data-roots", "s3://sets", "--user", 0])
        for name in ("s", "again"):
            self.assertLess(
                self.json("submit", "study.toml", "--name", name, "--set=data.replicas=1")["bytes"], 50_000
            )
            self.end_of(name)
        self.assertEqual(sorted(re.findall(r"GET /sets/a%20b/([\w.-]+)\?\S*Signature", log.read_text())), names)
        self.assertEqual([stored_bytes(self.root / it / "blobs") // SHARD_BYTES for it in self.nodes], [2, 2, 2])
        self.assertEqual(self.states("s"), self.local_states())
        s3.put_object(Bucket="sets", Key="a b/train-1.bin", Body=content("another"))
        s3.delete_object(Bucket="sets", Key="a b/train-4.bin")
        self.assertIn("changed: train-1.bin; missing: train-4.bin", self.refusal("submit", "study.toml"))


if __name__ == "__main__":
    unittest.main()
