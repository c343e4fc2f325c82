"""The bootstrap that Slurm, Ray and Spark share.

The driver runs a coordinator: the only voter, which trains nothing, and keeps the journal and each trial's last
epoch in a lasting folder. The engine's workers run nodes with scratch folders, which may all be lost.
"""

import abc
import concurrent.futures
import contextlib
import fcntl
import json
import os
import pathlib
import secrets
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any, Callable, Optional, TypeVar, Union

from .. import keeper
from .._host.paths import local_path
from ..keeper import Settings
from ..process import StudyFailed, output_of, program
from ..study import Study
from . import frames

_Self = TypeVar("_Self", bound="Cluster")

# A node that ends so often before the cluster is ready will not start.
_STARTS_MAX = 3

# A study that starts within so many looks finds the nodes still there.
_IN_THE_WAY_LOOKS = 4

_RESTART_SECONDS = 1
_STOP_SECONDS = 20


class Cluster(abc.ABC):
    """Wallaby nodes on another engine's workers, as a context manager. Pass it to `wallaby.run` as `cluster`.

    Attributes:
        path: The cluster's folder, which `wallaby status --cluster` takes. A later cluster in the same folder
            resumes its studies.
        nodes: The number of nodes that train.
    """

    #: The engine's name, in messages and the names of run folders.
    engine = ""

    def __init__(self, path: Union[str, os.PathLike[str]], host: str, nodes: int, timeout: float):
        if nodes < 1:
            raise ValueError(f"nodes is {nodes}, expected at least 1")
        self.path, self.nodes = local_path("folder", path).absolute(), nodes
        self._host, self._timeout = host, timeout
        self._store: Optional[pathlib.Path] = None
        self._settings: Settings = {}
        self._exits = contextlib.ExitStack()
        self._coordinator: Optional[subprocess.Popen[str]] = None
        self._workers: list[threading.Thread] = []
        self._errors: dict[int, list[str]] = {}
        self._released = threading.Event()
        # Held while nodes start or stop, and while a study trains.
        self._busy = threading.RLock()

    @abc.abstractmethod
    def _serve(self, index: int, settings: Settings) -> str:
        """Has the engine run `keeper.serve` on a worker; returns why it has ended."""

    @abc.abstractmethod
    def _cancel(self) -> None:
        """Makes all calls of `_serve` return."""

    @abc.abstractmethod
    def _shortage(self) -> str:
        """What was asked of the engine, and what it has."""

    def _is_in_the_way(self) -> bool:
        """Whether the nodes may keep other work from running."""
        return False

    def _write(self, data: Any, folder: pathlib.Path) -> Optional[list[frames.Shard]]:
        """Has the workers write the engine's own kind of data; None for any other."""
        return None

    def _map(self, function: Callable[[int], Any], count: int) -> list[Any]:
        """Has the workers call `function` with each index below `count`."""
        return [function(index) for index in range(count)]

    def _abort(self) -> None:
        """Ends what `_cancel` could not, such as the job step of a dead host."""
        return None

    def __enter__(self: _Self) -> _Self:
        with contextlib.ExitStack() as exits:
            self._open_folder(exits)
            exits.callback(self._stop_coordinator)
            self._start_coordinator()
            exits.callback(self._release)
            self._acquire()
            ended = threading.Event()
            thread = threading.Thread(target=self._make_way, args=(ended,), daemon=True)
            thread.start()
            exits.callback(thread.join)
            exits.callback(ended.set)
            self._exits = exits.pop_all()
        return self

    def _make_way(self, ended: threading.Event) -> None:
        """Between studies, the user's other work on the engine would wait forever for what the nodes hold."""
        seen = 0
        while not ended.wait(0.5):
            if not self._workers or not self._busy.acquire(blocking=False):
                seen = 0
                continue
            try:
                seen = seen + 1 if self._is_in_the_way() else 0
                if seen >= _IN_THE_WAY_LOOKS:
                    self._release()
            finally:
                self._busy.release()

    def __exit__(self, *_: Any) -> None:
        self._exits.close()

    def _open_folder(self, exits: contextlib.ExitStack) -> None:
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = exits.enter_context(open(self.path / "lock", "w"))
        self._lock(lock)
        secret = self.path / "cluster.secret"
        if not secret.exists() or not secret.stat().st_size:
            secret.touch(0o600)
            secret.write_text(secrets.token_hex(32))
        seeds = [f"{self._host}:{keeper.free_port()}"]
        config = f'[cluster]\nsecret_file = "{secret.name}"\nseeds = {json.dumps(seeds)}\n'
        (self.path / "cluster.toml").write_text(config)
        replicas = min(2, self.nodes)
        self._settings.update(secret=secret.read_text(), seeds=seeds, voters=1, replicas=replicas)
        exits.callback(self._settings.clear)

    def _lock(self, file: Any) -> None:
        """The driver of a job that has just ended may still be stopping its nodes."""
        deadline, has_told = time.monotonic() + self._timeout, False
        while True:
            try:
                return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                if time.monotonic() > deadline:
                    raise StudyFailed(
                        f"{self.path} is in use by another cluster after {self._timeout:g} s; end that one to "
                        "continue its studies, or give a separate cluster another folder"
                    ) from None
            except OSError as error:
                raise StudyFailed(
                    f"{self.path} is on a file system without locks ({error.strerror}), where two clusters could "
                    "corrupt it; choose another folder, or mount it with locks (Lustre: `-o flock`)"
                ) from None
            if not has_told:
                print(f"waiting for the cluster that uses {self.path} to end", file=sys.stderr)
            has_told = True
            time.sleep(0.2)

    def _start_coordinator(self) -> None:
        log, port = self.path / "coordinator.log", int(self._settings["seeds"][0].rpartition(":")[2])
        log.write_text("")
        own = {"name": "coordinator", "host": self._host, "port": port, "slots": 0, "archive": True}
        own.update(data=str(self.path / "node"), log=str(log))
        process = self._coordinator = keeper.start(keeper.command(), {**self._settings, **own})
        # It must be alone when it bootstraps, or another node could get the vote.
        deadline = time.monotonic() + self._timeout
        while "takes part" not in log.read_text(errors="replace"):
            if process.poll() is not None or time.monotonic() > deadline:
                raise StudyFailed(f"the coordinator did not start: {self._stop_coordinator()}")
            time.sleep(0.02)

    def _stop_coordinator(self) -> str:
        process, self._coordinator = self._coordinator, None
        if process is None:
            return ""
        # A fork of this process may hold the pipe open, so closing it is not enough.
        with contextlib.suppress(OSError, ValueError):
            print(file=process.stdin, flush=True)
        return keeper.wait(process)

    def _has_coordinator(self) -> bool:
        return self._coordinator is not None and self._coordinator.poll() is None

    def _ask(self, *arguments: str) -> Any:
        return json.loads(output_of([*arguments, "--cluster", str(self.path), "--json"]))

    def _alive(self) -> int:
        return sum(node["state"] == "alive" and node["slots"] > 0 for node in self._ask("nodes"))

    def _work(self, index: int, released: threading.Event) -> None:
        own: Settings = {"name": f"{self.engine}-{index}"}
        own.update({"data_roots": [str(self._store)]} if self._store else {})
        while not released.is_set():
            try:
                why = self._serve(index, {**self._settings, **own})
            except Exception as error:
                why = str(error)
            self._errors.setdefault(index, []).append(why.replace(self._settings.get("secret", "\0"), "…"))
            released.wait(_RESTART_SECONDS)

    def _acquire(self) -> None:
        """Starts the nodes unless they run, and waits until all have joined."""
        if not self._settings:
            raise StudyFailed("the cluster is not running: use it inside its `with` block")
        if self._workers:
            return
        self._released, self._errors = threading.Event(), {}
        for index in range(self.nodes):
            self._workers.append(threading.Thread(target=self._work, args=(index, self._released), daemon=True))
            self._workers[-1].start()
        deadline = time.monotonic() + self._timeout
        while (alive := self._alive()) < self.nodes:
            for errors in list(self._errors.values()):
                if len(errors) >= _STARTS_MAX:
                    raise StudyFailed(f"a node did not start: {errors[-1]}")
            if time.monotonic() > deadline:
                last = "".join(f"; the last error was: {it[-1]}" for it in list(self._errors.values())[:1])
                raise StudyFailed(
                    f"{alive} of {self.nodes} nodes have joined within the timeout of {self._timeout:g} s: "
                    f"{self._shortage()}, and nodes must reach {self._settings['seeds'][0]} by TCP and UDP{last}"
                )
            time.sleep(0.1)
        # The leader hears from a node a moment after the gossip does, and places data on those that it knows.
        time.sleep(0.5)

    def _release(self) -> None:
        """Stops the nodes, and gives their resources back."""
        with self._busy:
            self._released.set()
            workers, self._workers = self._workers, []
            deadline = time.monotonic() + _STOP_SECONDS
            # A node may have been about to start.
            while any(worker.is_alive() for worker in workers) and time.monotonic() < deadline:
                with contextlib.suppress(Exception):
                    self._cancel()
                time.sleep(0.1)
            self._abort()
            with contextlib.suppress(StudyFailed):
                while workers and self._has_coordinator() and self._alive() and time.monotonic() < deadline:
                    time.sleep(0.1)

    def stage(self, data: Any, keys: dict[str, Any], as_shards: bool) -> Any:
        """The `data` of a study: for the engine's own kind, the Parquet files that its workers have written.
        Validation and test sets in `keys` are replaced likewise."""
        as_shards = as_shards and not keys.get("data.raw")
        path = self._staged(data, as_shards, shuffle=as_shards)
        if path and as_shards:
            keys.setdefault("data.format", "files")
        for key in filter(keys.__contains__, ("data.validation", "data.test")):
            keys[key] = self._staged(keys[key], keys.get("data.format") == "files", shuffle=False) or keys[key]
        return path or data

    def _staged(self, data: Any, as_shards: bool, shuffle: bool) -> Optional[str]:
        """Only shards need shuffling here, because a table is shuffled when it is partitioned."""
        if not self._store or data is None:
            return None
        folder = frames.stage(self._store, lambda it: self._write(data, it), self._map if shuffle else None)
        if folder and as_shards:
            # With every name spelled out, no shard can be missing unnoticed.
            return f"{folder}/part-{{000000..{len(os.listdir(folder)) - 1:06}}}.parquet"
        return str(folder) if folder else None

    @contextlib.contextmanager
    def training(self, submit: list[str]) -> Iterator[None]:
        """Keeps the cluster up, and repeats the command `submit` whenever all copies of some data are lost."""
        done, name = threading.Event(), submit[submit.index("--name") + 1]

        def restore() -> None:
            while not done.wait(2):
                try:
                    if not self._has_coordinator():
                        print(f"restarting the coordinator: {self._stop_coordinator()}", file=sys.stderr)
                        self._start_coordinator()
                    studies = (it for it in self._ask("status") if it["name"].startswith(name))
                    causes = [cause["cause"] for it in studies for cause in it["causes"]]
                    if "data_lost" in causes and self._alive():
                        output_of([*submit, "--json"])
                except StudyFailed as error:
                    print(f"the study cannot continue yet: {error}", file=sys.stderr)

        with self._busy:
            self._acquire()
            thread = threading.Thread(target=restore, daemon=True)
            thread.start()
            try:
                yield
            finally:
                done.set()
                thread.join(_STOP_SECONDS)

    def fetch(self, name: str, run: pathlib.Path) -> None:
        """Writes a study's run folder, with the logs that the nodes still have."""
        self._ask("fetch", name, str(run), "--no-data")
        if "folder" not in json.loads((run / "study.json").read_text(encoding="utf-8"))["model"]:
            return

        def fetch_log(trial: int) -> None:
            command = [program(), "logs", name, str(trial), "--cluster", str(self.path)]
            if text := subprocess.run(command, capture_output=True).stdout:
                (run / "logs" / f"trial-{trial}.txt").write_bytes(text)

        (run / "logs").mkdir(exist_ok=True)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(fetch_log, (row["trial"] for row in self._ask("trials", name))))

    @contextlib.contextmanager
    def fetching(self, study: Study, folder: Union[str, os.PathLike[str]], submit: list[str]) -> Iterator[None]:
        """Makes `study` a local run once it has ended, also without a result: its logs are needed then."""
        name, at = str(study.path), ["--cluster", str(self.path)]
        run = pathlib.Path(folder, f"{name}-{self.engine}")

        def change(command: str, *arguments: str) -> None:
            with self.training(submit):
                output_of([command, name, *at, *arguments])
                if command != "enqueue" or any(argument.startswith("--from=") for argument in arguments):
                    output_of(["watch", name, *at, "--quiet"])
                    self.fetch(name, run)

        def fetch() -> None:
            self.fetch(name, run)
            study.path, study.cluster, study._change = run, None, change

        try:
            yield
        except StudyFailed:
            with contextlib.suppress(StudyFailed):
                fetch()
            raise
        fetch()
