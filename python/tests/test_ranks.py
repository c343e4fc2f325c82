"""Two CPU processes per trial, in concurrent trials: one rank counts, and each trial has its own port."""

import pathlib
import sys

from scripts_of_users import UserProject

TRAIN = """
import os, sys, torch, torch.distributed as distributed
from meeting import meet

def train(rank, x, mode):
    distributed.init_process_group("gloo", rank=rank, world_size=2)
    open(f"../process-{os.getpid()}", "w").close()
    meet("joined")
    for epoch in range(3):
        total = torch.tensor(float(x))
        distributed.all_reduce(total)
        if mode == "report":
            __import__("wallaby").report(loss=total + epoch + 100 * rank)
        else:
            print("loss:", total.item() + epoch + 100 * rank)
    distributed.destroy_process_group()

def objective(config):
    os.environ["MASTER_ADDR"] = "127.0.0.1"
    torch.multiprocessing.spawn(train, (config["x"], "report"), 2)

def main():
    if "RANK" in os.environ:
        return train(int(os.environ["RANK"]), *sys.argv[1:])
    os.environ["MASTER_ADDR"] = "127.0.0.1"
    torch.multiprocessing.start_processes(train, sys.argv[1:], 2, start_method="fork")
"""

# The first trial's other rank gives up at the rung, and the second trial gets there only after that.
IMPATIENT = """
import datetime, os, sys, time, torch, torch.distributed as distributed, wallaby

x = float(sys.argv[1])
distributed.init_process_group("gloo")
is_first_start = x == 1 and not os.path.exists("timed-out")
group = distributed.new_group(timeout=datetime.timedelta(seconds=5 if is_first_start else 600))
while x == 2 and not os.path.exists("timed-out"):
    time.sleep(0.05)
for epoch in range(3):
    distributed.barrier()
    wallaby.report(loss=x + epoch)
    try:
        distributed.all_reduce(torch.ones(1), group=group)
    except RuntimeError:
        open("timed-out", "w").close()
        raise
"""

LAUNCHER_WAITS = """
from torch.distributed.launcher.api import LaunchConfig

print("loss:", LaunchConfig(min_nodes=1, max_nodes=1, nproc_per_node=2).shutdown_timeout)
"""

MAIN = "if __name__ == '__main__': main()"

TORCHRUN = f"{sys.executable} -m torch.distributed.run --nproc-per-node 2 --master-port 29500"


class Ranks(UserProject):
    def setUp(self) -> None:
        super().setUp()
        self.environment["GLOO_SOCKET_IFNAME"] = "lo"
        self.write("train.py", TRAIN + MAIN)

    def assert_counted_once(self, said: str) -> None:
        self.assertEqual((self.column("objective"), self.column("epochs")), ([2, 4], [3, 3]), said)
        self.assertNotIn("more often", said)

    def test_prints_of_torchrun_count_once_and_all_are_logged(self) -> None:
        self.assert_counted_once(self.study({"command": f"{TORCHRUN} train.py {{x}} print"}, budget={"epochs": 3}))
        self.assertIn("loss: 102.0", self.wallaby("logs", self.run_folder(), 0))

    def test_prints_of_forked_ranks_count_once(self) -> None:
        command = f"{sys.executable} train.py {{x}} print"
        self.assert_counted_once(self.study({"command": command}, budget={"epochs": 3}))

    def test_pruning_ends_all_ranks(self) -> None:
        command, search = f"{TORCHRUN} train.py {{x}} report", {"policy": "halving"}
        said = self.study({"command": command}, budget={"epochs": 3}, search=search)
        self.assertEqual((self.column("objective"), self.column("epochs")), ([2, 4], [3, 1]), said)
        processes = [file.name.partition("-")[2] for file in self.root.glob("process-*")]
        self.assertEqual(len(processes), 4)
        self.assertEqual([it for it in processes if pathlib.Path("/proc", it, "exe").exists()], [])

    def test_ranks_that_time_out_at_a_rung_start_again(self) -> None:
        self.write("train.py", IMPATIENT)
        self.share("timed-out")
        command, search = f"{TORCHRUN} train.py {{x}}", {"policy": "halving"}
        said = self.study({"command": command, "resumes": False}, budget={"epochs": 3}, search=search)
        self.assertEqual((self.column("objective"), self.column("epochs")), ([1, 2], [3, 1]), said)

    def test_torchrun_waits_for_the_whole_grace_period(self) -> None:
        self.write("train.py", LAUNCHER_WAITS)
        self.study({"command": f"{sys.executable} train.py"}, trials=1, budget={"grace_period": "2m"})
        self.assertGreaterEqual(self.column("objective")[0], 120)

    def test_spawned_ranks_do_not_run_the_search_again(self) -> None:
        search = """
        import wallaby
        print("searching", file=open("searches", "a"))
        study = wallaby.run(objective, space={"x": [1, 2]}, metric="loss", epochs=3, slots=2)
        print("VALUES", list(study.epochs.sort_values(["trial", "epoch"])["loss"]))
        """
        self.assertIn("VALUES [2.0, 3.0, 4.0, 4.0, 5.0, 6.0]", self.script(TRAIN, search))
        self.assertEqual((self.project / "searches").read_text(), "searching\n")

    def test_a_trial_is_no_task_of_the_job_that_runs_the_study(self) -> None:
        self.environment.update(SLURM_NTASKS="1", SLURM_PROCID="0", SLURM_JOB_ID="7", LOCAL_RANK="1")
        script = """
        import os, wallaby

        def objective(config):
            wallaby.report(loss=int(os.environ["SLURM_JOB_ID"]) + ("SLURM_NTASKS" in os.environ))

        for model in (objective, "echo loss: $SLURM_JOB_ID$SLURM_NTASKS$SLURM_PROCID$LOCAL_RANK"):
            print("VALUE", wallaby.run(model, space={"x": [1]}, metric="loss").best.value)
        """
        self.assertEqual(self.script(script).count("VALUE 7.0"), 2)

    def test_a_taken_port_is_explained(self) -> None:
        code = """
        import socket, torch
        taken = socket.create_server(("127.0.0.1", 0))
        torch.distributed.TCPStore("127.0.0.1", taken.getsockname()[1], 1, True)
        """
        self.write("port.py", code)
        self.assertIn(
            "$MASTER_PORT has a free one", self.study({"command": f"{sys.executable} port.py"}, trials=1)
        )
