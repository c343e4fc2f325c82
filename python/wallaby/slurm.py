"""Runs a study on the hosts of a Slurm allocation, and leaves a run folder. The same command in a later
allocation continues it."""

import argparse
import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
from typing import Any, Optional

from . import keeper
from ._cluster.bootstrap import Cluster
from ._host.paths import local_path
from .keeper import Settings
from .process import StudyFailed, output_of, program

# Since Slurm 23.11, `srun` inherits one task's share from these, and then ignores `--whole`.
_PER_TASK = ("SLURM_CPUS_PER_TASK", "SRUN_CPUS_PER_TASK", "SLURM_TRES_PER_TASK", "SLURM_GPUS_PER_TASK")


def _scontrol(*arguments: str) -> str:
    return subprocess.run(["scontrol", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def _addresses(hosts: str) -> dict[str, str]:
    """Slurm's own address for each host."""
    lines = _scontrol("--oneliner", "show", "node", hosts)
    return dict(re.findall(r"NodeName=(\S+).*? NodeAddr=(\S+)", lines))


class _Slurm(Cluster):
    engine = "slurm"

    def __init__(
        self, folder: pathlib.Path, scratch: Optional[str], timeout: float, interface: Optional[str] = None
    ):
        self.hosts = list(_addresses(os.environ["SLURM_JOB_NODELIST"]).items())
        self.scratch, self.steps = scratch, dict[int, "subprocess.Popen[str]"]()
        # With salloc, this is the login host.
        here = dict(self.hosts).get(os.environ.get("SLURMD_NODENAME", ""))
        self.interface, here = interface, keeper.address_of(interface) if interface else here
        super().__init__(folder, here or keeper.address_towards(f"{self.hosts[0][1]}:1"), len(self.hosts), timeout)

    def _serve(self, index: int, settings: Settings) -> str:
        name, address = self.hosts[index]
        step = ["env", *(word for variable in _PER_TASK for word in ("-u", variable))]
        step += ["srun", "--nodes=1", "--ntasks=1", f"--nodelist={name}", "--whole", "--overlap", "--export=ALL"]
        step += ["--cpu-bind=none", "--mpi=none", "--job-name=wallaby"]
        own = {"name": name, "host": address, "slurm": True, "scratch": self.scratch, "interface": self.interface}
        self.steps[index] = keeper.start([*step, *keeper.command()], {**settings, **own})
        return f"{name}: {keeper.wait(self.steps[index])}"

    def __exit__(self, *error: Any) -> None:
        """After SIGTERM to the job, the coordinator ends by itself once it has the trials' last saves."""
        if error[0] is SystemExit and self._coordinator:
            self._released.set()
            self._coordinator.terminate()
            self._coordinator.wait()
        super().__exit__(*error)

    def _cancel(self) -> None:
        for step in list(self.steps.values()):
            if step.stdin:
                step.stdin.close()

    def _abort(self) -> None:
        for step in list(self.steps.values()):
            if step.poll() is None:
                # `srun` forks a helper, in the session that `keeper.start` has made.
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(step.pid, signal.SIGKILL)

    def _shortage(self) -> str:
        return f"each needs a job step with {sys.executable}"


def _interrupt(number: int, _: Any) -> None:
    # The teardown must not be interrupted in turn.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise SystemExit(128 + number)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m wallaby.slurm", description=__doc__)
    parser.add_argument("study", help="the study file")
    parser.add_argument("--run", required=True, help="the run folder, on a shared file system")
    parser.add_argument(
        "--set", action="append", default=[], metavar="KEY=VALUE", help="override a key of the file"
    )
    parser.add_argument("--trials", type=int, help="extend the study to so many trials")
    parser.add_argument("--scratch", help="node-local folder for data and checkpoints; default: $TMPDIR")
    parser.add_argument("--timeout", type=float, default=120, help="seconds to wait for the nodes; default: 120")
    parser.add_argument("--interface", help="the hosts' network interface, such as ib0; default: Slurm's address")
    given = parser.parse_args()
    try:
        run = local_path("--run", given.run).absolute()
        local_path("--scratch", given.scratch or "")
    except ValueError as error:
        parser.error(str(error))
    if "SLURM_JOB_NODELIST" not in os.environ:
        parser.error("expected a Slurm allocation: run this in a batch script, or under salloc")
    if int(os.environ.get("SLURM_STEP_NUM_TASKS", 1)) > 1:
        parser.error("it starts its own job steps: run it once, without srun")
    if "SLURMD_NODENAME" in os.environ and os.environ.get("SLURM_TASK_PID") not in (None, str(os.getpid())):
        print(
            "wallaby: warning: at the time limit Slurm may signal only the batch script's shell, and the trials' "
            "last saves are then lost; start this command with `exec`",
            file=sys.stderr,
        )
    signal.signal(signal.SIGTERM, _interrupt)
    cluster = _Slurm(run.with_name(f"{run.name}.cluster"), given.scratch, given.timeout, given.interface)
    is_ours = (run / "run.json").exists() and cluster.path.exists()
    if run.exists() and not is_ours and (not run.is_dir() or any(run.iterdir())):
        parser.error(
            f"--run {given.run}: is in use, expected a new folder or that of an earlier job of this study"
        )
    name, at = re.sub(r"[^A-Za-z0-9_-]+", "-", run.name)[:64], ["--cluster", str(cluster.path)]
    submit = ["submit", given.study, "--name", name, *(f"--set={it}" for it in given.set), *at]
    with cluster, cluster.training(submit):
        print(f"{cluster.nodes} nodes are ready; `wallaby status {shlex.join(at)}` shows the study", flush=True)
        if code := subprocess.run([program(), *submit]).returncode:
            return code
        if given.trials and given.trials > cluster._ask("status", name)["trials_max"]:
            output_of(["extend", name, "--trials", str(given.trials), *at])
        code = subprocess.run([program(), "watch", name, *at]).returncode
        cluster.fetch(name, run)
    print(f"results in {given.run}")
    return code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except StudyFailed as error:
        sys.exit(f"wallaby: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
