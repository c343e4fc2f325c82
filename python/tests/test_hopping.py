"""Hopping on real nodes: shards in place, shards in S3, and large checkpoints."""

import functools
import importlib.util
import os
import pathlib
import re
import subprocess
import sys
import unittest
from typing import Callable

from accounts import python_for_other_accounts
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
data = {{ format = "files", path = "{folder}/train-*.bin", validation = "{folder}/val.bin", {grouping} }}
model = {{ class = "model.py:Model", seconds = 0.0, frozen = 0, changing = 0 }}
search.space.x = [1, 2, 3]
budget.epochs = 2
"""

# Unlike the default visits, which depend on the nodes, these give a local run the same order of shards.
BY_NAME = "partitions = 6"
SHARD_BYTES = 200_000


def content(name):
    return name.encode().ljust(100 if name == "val.bin" else SHARD_BYTES)


class ShardedProject(Project):
    def setUp(self):
        super().setUp()
        self.write("model.py", MODEL)
        self.write("study.toml", STUDY.format(folder=f"{self.root}/disks/*", grouping=BY_NAME))

    def local_states(self, *more):
        self.wallaby("run", "study.toml", "--run", self.root / "local", *more)
        return self.states(self.root / "local")


class Hopping(ShardedProject):
    def start_with_shards(self, nodes, *more):
        """Each node can see only its own two shards."""
        for at in range(nodes):
            disk = self.root / f"disks/n{at}"
            disk.mkdir(parents=True)
            for name in [f"train-{2 * at}.bin", f"train-{2 * at + 1}.bin", *["val.bin"][at:]]:
                (disk / name).write_bytes(content(name))
        python = python_for_other_accounts()
        if python is None:
            python, more = sys.executable, ["--user", os.geteuid()]
        self.start_cluster(nodes, lambda name: ["--data-roots", self.root / "disks" / name, *more], python)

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
        self.end_of("s")
        self.assertEqual([it["epochs"] for it in self.json("trials", "s")], [3] * 3)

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
        sizes.append("--set=data.partitions=8")
        self.wallaby("submit", "study.toml", *sizes)
        status = self.end_of("s")
        self.assertLess(status["bytes_hopped"] + status["bytes_copied"], 3 * frozen + 1.5 * changing * hops)
        self.assertGreater(status["bytes_hopped"], 3 * frozen + changing * hops)
        self.assertEqual(self.states("s"), self.local_states(*sizes))
        self.wallaby("fetch", "s", self.root / "fetched")
        self.assertEqual(*((self.root / it / "best/model.state").read_bytes() for it in ("local", "fetched")))


def with_s3(test: Callable[["ShardsInS3"], None]) -> Callable[["ShardsInS3"], None]:
    """Runs the test in a network namespace of its own, where moto's server is all that can be reached."""

    @functools.wraps(test)
    def isolated(self: "ShardsInS3") -> None:
        if not importlib.util.find_spec("moto") or os.geteuid():
            self.skipTest("needs moto, and root for a network namespace")
        if "ISOLATED" in os.environ:
            self.start_s3()
            return test(self)
        inside = ["sh", "-c", 'ip link set lo up && exec "$@"', "-", sys.executable, "-m", "unittest", self.id()]
        environment, here = {**os.environ, "ISOLATED": "1"}, pathlib.Path(__file__).parent
        options = {"env": environment, "cwd": here, "capture_output": True, "timeout": 1200}
        done = subprocess.run(["unshare", "--net", "--mount", *inside], **options)
        self.assertEqual(done.returncode, 0, done.stderr.decode())

    return isolated


class ShardsInS3(ShardedProject):
    NAMES = [*(f"train-{at}.bin" for at in range(6)), "val.bin"]

    def start_s3(self) -> None:
        import boto3

        (port,) = free_ports(1)
        url, self.s3_log = f"http://127.0.0.1:{port}", self.root / "s3.log"
        credentials = self.write("../credentials", "[default]\naws_access_key_id = a\naws_secret_access_key = b\n")
        aws = {"AWS_ENDPOINT_URL": url, "AWS_SHARED_CREDENTIALS_FILE": str(credentials)}
        os.environ.update(aws, AWS_EC2_METADATA_DISABLED="true", AWS_DEFAULT_REGION="us-east-1")
        self.environment.update(aws, AWS_EC2_METADATA_DISABLED="true")
        with open(self.s3_log, "w") as file:
            command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)]
            server = subprocess.Popen(command, stdout=file, stderr=file)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        self.wait_for(lambda: "Running on" in self.s3_log.read_text())
        self.s3 = boto3.client("s3")
        self.s3.create_bucket(Bucket="sets")
        for name in self.NAMES:
            self.put(name, content(name))
        self.group_shards(BY_NAME)

    def group_shards(self, grouping: str) -> None:
        self.write("study.toml", STUDY.format(folder="s3://sets/a b", grouping=grouping))

    def put(self, name: str, body: bytes) -> None:
        self.s3.put_object(Bucket="sets", Key=f"a b/{name}", Body=body)

    def downloads(self) -> list[str]:
        return sorted(re.findall(r"GET /sets/a%20b/([\w.-]+) HTTP", self.s3_log.read_text()))

    def start_nodes(self, may_read: tuple[str, ...] = ("n0", "n1", "n2")) -> None:
        def flags(name: str) -> list[str]:
            return ["--data-roots", "s3://sets" if name in may_read else "s3://other", "--user", "0"]

        self.start_cluster(3, flags)

    def run_and_kill_n2(self, *settings: str, before_kill: Callable[[], None] = lambda: None) -> None:
        """The study has a third epoch to train after the kill, however fast the first two are."""
        self.wallaby("submit", "study.toml", "--set=model.seconds=0.2", *settings)
        self.wait_for(lambda: (it := self.json("status", "s"))["units_done"] >= 9 and not it["data_lacking"])
        before_kill()
        self.nodes["n2"].kill()
        self.wait_for(lambda: self.call("extend", "s", "--epochs", 3).returncode == 0)

    def assert_hashes_of_a_local_run(self) -> None:
        self.assertEqual(self.states("s"), self.local_states("--set=budget.epochs=3"))

    def training_downloads(self) -> list[str]:
        return [name for name in self.downloads() if name != "val.bin"]

    def limit_disk(self, size: int, name: str = "cache/wallaby/shards") -> None:
        folder = self.root / name
        folder.mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "none", folder], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", folder], check=True)

    @with_s3
    def test_each_s3_object_is_fetched_once_by_a_node(self):
        self.group_shards("visits = 3")
        self.start_nodes()
        for name in ("s", "again"):
            self.assertLess(self.json("submit", "study.toml", "--name", name)["bytes"], 50_000)
            self.end_of(name)
        self.assertEqual(self.training_downloads(), self.NAMES[:-1])
        cached = [stored_bytes(self.root / it / "shard-cache") // SHARD_BYTES for it in self.nodes]
        self.assertEqual(cached, [2, 2, 2])
        self.assertEqual(self.states("s"), self.local_states())
        self.put("train-1.bin", content("another"))
        self.s3.delete_object(Bucket="sets", Key="a b/train-4.bin")
        self.assertIn("changed: train-1.bin; missing: train-4.bin", self.refusal("submit", "study.toml"))

    @with_s3
    def test_the_other_nodes_download_the_share_of_one_that_never_returns(self) -> None:
        self.group_shards("visits = 3")
        self.start_nodes()
        self.run_and_kill_n2()
        self.wallaby("wait", "s", "--timeout", 200)
        self.assertEqual(len(self.training_downloads()), 8)
        self.assert_hashes_of_a_local_run()

    @with_s3
    def test_a_small_cache_evicts_and_downloads_again(self) -> None:
        self.group_shards("visits = 1")
        expected = self.local_states("--slots=1")
        self.assertEqual(self.downloads(), self.NAMES)
        self.limit_disk(4 * SHARD_BYTES)
        self.wallaby("run", "study.toml", "--run", "small", "--slots=1")
        self.assertEqual(self.states("small"), expected)
        self.assertGreater(len(self.training_downloads()), 2 * 6)

    @with_s3
    def test_a_full_cache_makes_room_before_a_checkpoint_is_written(self) -> None:
        self.group_shards('visits = "auto"')
        for number in range(6, 120):
            self.put(f"train-{number}.bin", content(f"train-{number}.bin") * 5)
        for name in ("n0", "n1", "n2"):
            self.limit_disk(36_000_000, name)
        self.start_nodes()
        self.wallaby("submit", "study.toml", "--set=model.changing=2000000")
        self.wallaby("wait", "s", "--timeout", 400)
        self.assertGreater(len(self.training_downloads()), 120)
        self.assertEqual([it.name for it in self.root.glob("n?.log") if "no space" in it.read_text()], [])
        self.assertEqual(self.json("show", "s")["failures"], [])

    @with_s3
    def test_a_cache_that_cannot_hold_a_shard_is_refused_before_the_first_byte(self) -> None:
        self.group_shards('visits = "auto"')
        self.limit_disk(SHARD_BYTES // 2)
        refusal = " ".join(self.refusal("run", "study.toml").split())
        self.assertRegex(refusal, r"training needs 200\S* kB of disk at once.* has room for 9\d\S* kB")
        self.assertEqual(self.downloads(), [])

    @with_s3
    def test_a_cached_object_that_has_changed_pauses_the_study_until_it_is_restored(self) -> None:
        def put_all(change: Callable[[bytes], bytes]) -> None:
            for name in self.NAMES[:-1]:
                self.put(name, change(content(name)))

        self.start_nodes()
        self.run_and_kill_n2(before_kill=lambda: put_all(bytes.upper))
        paused = self.wait_for(lambda: (it := self.json("status", "s"))["phase"] == "paused" and it)
        self.assertRegex(paused["cause"], r"s3://sets/a b/train-\d.bin: it has changed")
        put_all(bytes)
        self.end_of("s")
        self.assert_hashes_of_a_local_run()

    @with_s3
    def test_if_a_node_may_not_read_the_store_the_shards_are_copied(self) -> None:
        self.start_nodes(may_read=("n1", "n2"))
        self.run_and_kill_n2()
        self.wallaby("wait", "s", "--timeout", 200)
        self.assertEqual(self.downloads(), self.NAMES)
        self.assert_hashes_of_a_local_run()

    @with_s3
    def test_a_lost_last_copy_is_downloaded_again_by_a_node_that_may_read_it(self) -> None:
        self.start_nodes(may_read=("n1", "n2"))
        self.run_and_kill_n2("--set=data.replicas=1")
        # This fails if the study pauses.
        self.wallaby("wait", "s", "--timeout", 200)
        self.assertEqual(self.downloads(), sorted([*self.NAMES, "train-3.bin", "train-4.bin", "train-5.bin"]))
        self.assert_hashes_of_a_local_run()

    @with_s3
    def test_a_lost_object_that_changed_or_is_gone_pauses_the_study_until_it_is_restored(self) -> None:
        def spoil_the_objects_of_n2() -> None:
            self.put("train-4.bin", content("another"))
            self.s3.delete_object(Bucket="sets", Key="a b/train-5.bin")

        self.start_nodes(may_read=("n1", "n2"))
        self.run_and_kill_n2("--set=data.replicas=1", before_kill=spoil_the_objects_of_n2)
        paused = self.wait_for(lambda: (it := self.json("status", "s"))["phase"] == "paused" and it)
        self.assertIn("s3://sets/a b/train-4.bin has changed", paused["cause"])
        self.assertIn("s3://sets/a b/train-5.bin no longer exists", paused["cause"])
        # Once for the study, and at most once by each live node, however often they have retried.
        self.assertLessEqual(self.downloads().count("train-4.bin"), 3)
        for name in ("train-4.bin", "train-5.bin"):
            self.put(name, content(name))
        self.end_of("s")
        self.assert_hashes_of_a_local_run()


if __name__ == "__main__":
    unittest.main()
