"""`python -m wallaby.slurm` on a real Slurm with three nodes on this host."""

import re
import subprocess

from engines import TRAIN, Engine, block

CONFIG = """
ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
SlurmctldPort=26817
AuthType=auth/none
CredType=cred/none
SlurmUser=root
SlurmdUser=root
CommunicationParameters=NoInAddrAny,NoCtldInAddrAny
StateSaveLocation=DIR
SlurmdSpoolDir=DIR/spool-%n
SlurmctldPidFile=DIR/ctld.pid
SlurmdPidFile=DIR/d-%n.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
ReturnToService=2
NodeName=n[1-6] NodeHostname=localhost NodeAddr=127.0.0.1 Port=[26821-26826] CPUs=4 RealMemory=4000
PartitionName=p Nodes=n[1-6] Default=YES State=UP
"""

FUNCTION = """
[model]
function = "train.py:objective"
resumes = true
[search.space]
x = { low = 0.5, high = 1.5 }
[objective]
metric = "loss"
[budget]
trials = 6
epochs = 6
"""

SAVING = """
import os, signal, time, wallaby

saved, log = wallaby.folder() / "state", %r
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
is_first = not os.path.exists(log)
print(saved.exists(), file=open(log, "a"))
if is_first:
    signal.sigwait([signal.SIGTERM])
    time.sleep(4)
    saved.write_bytes(os.urandom(20_000_000))
else:
    wallaby.report(loss=1)
"""

NETWORK = """
[data]
path = "table.csv"
target = "label"
partitions = 6
[budget]
trials = 6
epochs = 6
"""


class Slurm(Engine):
    def setUp(self):
        super().setUp()
        folder = self.root / "slurm"
        folder.mkdir()
        (folder / "slurm.conf").write_text(CONFIG.replace("DIR", str(folder)))
        self.environment["SLURM_CONF"] = f"{folder}/slurm.conf"
        self.start("slurmctld", "-D", name="slurmctld")
        for at in range(1, 7):
            self.start("slurmd", "-D", "-N", f"n{at}", name="slurmd")
        self.wait_for(lambda: self.slurm("sinfo", "-h", "-o", "%t %D") == "idle 6")
        self.addCleanup(self.wait_for, lambda: not self.slurm("squeue", "-h"))
        self.addCleanup(self.slurm, "scancel", "--me")
        self.write("search.sbatch", block("slurm.md", "sh"))
        self.run_folder = self.project / "runs/search"

    def slurm(self, *command):
        options = {"cwd": self.project, "env": self.environment, "capture_output": True, "text": True}
        return subprocess.run(command, timeout=60, **options).stdout.strip()

    def submit(self, hosts, name):
        return self.slurm(
            "sbatch", "--parsable", f"--nodelist={hosts}", f"--output={self.root}/{name}.log", "search.sbatch"
        )

    def wait_for_end(self, job):
        self.wait_for(lambda: not self.slurm("squeue", "-h", "-j", job), 240)
        return re.search(r" ExitCode=(\S+)", self.slurm("scontrol", "show", "job", job))[1]

    def ask(self, *command):
        done = self.call(*command, "--cluster", f"{self.run_folder}.cluster")
        return done.stdout if done.returncode == 0 else ""

    def test_a_cancelled_job_continues_on_other_hosts_from_its_checkpoints(self):
        self.write("train.py", TRAIN)
        self.write("study.toml", FUNCTION)
        self.environment["PAUSE"] = "1"
        job = self.submit("n[1-3]", "first")
        self.wait_for(lambda: len(self.trained()) >= 24)
        nodes = [it for it in self.json("nodes", "--cluster", f"{self.run_folder}.cluster") if it["slots"]]
        self.assertEqual(
            sorted((it["name"], it["slots"], it["memory"]) for it in nodes),
            [(f"n{at}", 2, 1536 << 20) for at in (1, 2, 3)],
        )
        self.assert_secret_is_hidden(self.project / "runs/search.cluster")
        self.slurm("scancel", job)
        self.wait_for_end(job)
        self.assert_nothing_is_left()
        self.assertLess(len(set(self.trained())), 36)
        self.write("notes.md", "a file that is new in the project")
        self.assertEqual(self.wait_for_end(self.submit("n[4-6]", "second")), "0:0", self.log("second"))
        self.assert_nothing_is_left()
        # Each of the six trials loses the epoch that was under way, and at worst the one before.
        self.assertLessEqual(len(self.trained()), 36 + 2 * 6)
        self.environment["PAUSE"] = "0"
        self.assert_equals_a_local_run(self.run_folder)

    def test_the_save_on_sigterm_reaches_the_next_job(self):
        self.write("train.py", SAVING % str(self.root / "starts.log"))
        model = 'model = { command = "python3 train.py", resumes = "latest" }'
        self.write("study.toml", f'{model}\nobjective.metric = "loss"\nbudget.trials = 1')
        job = self.submit("n[1-3]", "first")
        self.wait_for((self.root / "starts.log").exists)
        self.slurm("scancel", job)
        self.wait_for_end(job)
        self.assertEqual(self.wait_for_end(self.submit("n[4-6]", "second")), "0:0", self.log("second"))
        self.assertEqual(self.log("starts").split(), ["False", "True"], self.log("first"))
        self.assert_nothing_is_left()

    def test_a_requeued_job_and_a_lost_node_leave_the_hashes_of_a_local_run(self):
        self.write("study.toml", NETWORK)
        self.environment["WALLABY_FAULTS"] = "delay:400"
        job = self.submit("n[1-3]", "job")
        self.wait_for(lambda: (self.root / "job.log").exists() and "epoch 1/6" in self.log("job"))
        step = self.slurm("squeue", "--steps", "-h", "--name=wallaby", "-o", "%i", "-w", "n2").split()[0]
        self.slurm("scancel", "--signal=KILL", step)
        self.wait_for(lambda: "epoch 3/6" in self.log("job"))
        self.slurm("scontrol", "requeue", job)
        self.wait_for(lambda: self.slurm("squeue", "-h", "-j", job, "-o", "%t") == "PD")
        self.slurm("scontrol", "update", f"JobId={job}", "StartTime=now", "ReqNodeList=n[4-6]")
        self.assertEqual(self.wait_for_end(job), "0:0", self.log("job"))
        self.assertEqual(self.log("job").count("3 nodes are ready"), 2)
        del self.environment["WALLABY_FAULTS"]
        self.assert_equals_a_local_run(self.run_folder)
        self.wallaby("predict", self.run_folder, "--data", "table.csv")
        self.write("search.sbatch", block("slurm.md", "sh").rstrip() + " --trials 7\n")
        self.assertEqual(self.wait_for_end(self.submit("n[1-3]", "more")), "0:0", self.log("more"))
        self.assertEqual([row["end"] for row in self.json("trials", self.run_folder)], 7 * ["completed"])

    def test_a_wrong_study_or_scratch_folder_ends_the_job_with_its_error(self):
        self.write("study.toml", NETWORK.replace("label", "missing"))
        self.assertNotEqual(self.wait_for_end(self.submit("n[1-3]", "study")), "0:0")
        self.assertIn("missing", self.log("study"))
        self.write("search.sbatch", block("slurm.md", "sh").rstrip() + " --scratch /nowhere\n")
        self.assertEqual(self.wait_for_end(self.submit("n[1-3]", "scratch")), "1:0")
        self.assertRegex(self.log("scratch"), r"(?s)a node did not start: n\d: .*/nowhere")
        self.assert_nothing_is_left()
