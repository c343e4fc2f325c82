"""Two CPU processes per trial with Lightning and Accelerate, in concurrent trials under Slurm's variables."""

import pathlib
import sys

from scripts_of_users import UserProject

SLURM = {
    "SLURM_JOB_ID": "7", "SLURM_JOB_NAME": "wallaby", "SLURM_NTASKS": "1", "SLURM_NTASKS_PER_NODE": "1",
    "SLURM_PROCID": "0", "SLURM_LOCALID": "0", "SLURM_NODEID": "0", "MASTER_PORT": "29500",
}  # fmt: skip

# The loss is the sum of x over the ranks, plus the epoch.
LIGHTNING = """
import os, pathlib, sys, lightning, torch
from meeting import meet

class Model(lightning.LightningModule):
    def __init__(self, x, prints, folder=pathlib.Path("data")):
        super().__init__()
        self.save_hyperparameters()
        self.net = torch.nn.Linear(1, 1)
    def training_step(self, batch):
        return self.net(batch).sum()
    def on_train_epoch_end(self):
        open(f"../process-{os.getpid()}", "w").close()
        meet("joined")
        loss = self.all_gather(torch.tensor(float(self.hparams.x))).sum().item() + self.current_epoch
        self.log("loss", loss)
        if self.hparams.prints:
            print("loss:", loss)
    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), 0.1)

def fit(x, prints=False, devices=2, strategy="auto"):
    callbacks = [] if prints else [__import__("wallaby.lightning").lightning.WallabyCallback()]
    quiet = dict(logger=False, enable_checkpointing=False, enable_progress_bar=False)
    trainer = lightning.Trainer(
        accelerator="cpu", devices=devices, strategy=strategy, max_epochs=3, callbacks=callbacks, **quiet
    )
    checkpoint = callbacks[0].checkpoint if callbacks else None
    trainer.fit(Model(x, prints), torch.utils.data.DataLoader(torch.ones(4, 1)), ckpt_path=checkpoint)
    return trainer

def objective(config):
    return fit(config["x"], strategy=config.get("strategy", "auto"))
"""

ACCELERATE = """
import os, sys, accelerate, torch
from meeting import meet

def fit(x, prints=False):
    accelerator = accelerate.Accelerator(cpu=True)
    meet("joined")
    for epoch in range(3):
        loss = accelerator.gather(torch.tensor([float(x)])).sum().item() + epoch
        print("loss:", loss) if prints else __import__("wallaby").report(loss=loss)
    accelerator.end_training()

def objective(config):
    accelerate.notebook_launcher(fit, (config["x"],), num_processes=2)
"""

MAIN = "if __name__ == '__main__': fit(sys.argv[1], prints=True)"

SEARCH = """
import wallaby
print("searching", file=open("searches", "a"))
study = wallaby.run(objective, space={"x": [1, 2], %s}, metric="loss", epochs=3, slots=2)
print("VALUES", list(map(float, (row["loss"] for row in rows(study)))))
"""

ROWS = """
def rows(study):
    table = study.epochs
    return sorted(table if isinstance(table, list) else table.to_dict("records"), key=lambda it: it["trial"])
"""

FUNCTION = {"function": "train.py:objective"}


class Devices(UserProject):
    def setUp(self) -> None:
        super().setUp()
        self.environment.update(SLURM, GLOO_SOCKET_IFNAME="lo")

    def assert_study(self, code: str, model: dict[str, str]) -> None:
        self.write("train.py", code + MAIN)
        said = self.study(model, budget={"epochs": 3})
        self.assertEqual((self.column("objective"), self.column("epochs")), ([2, 4], [3, 3]), said)
        self.assertNotIn("more often", said)

    def assert_search(self, code: str, fixed: str = "", arguments: tuple[str, ...] = ("search.py",)) -> None:
        said = self.script(code, ROWS, SEARCH % fixed, arguments=arguments)
        self.assertIn("VALUES [2.0, 3.0, 4.0, 4.0, 5.0, 6.0]", said)
        self.assertEqual((self.project / "searches").read_text(), "searching\n")

    def test_lightning_as_a_command(self) -> None:
        self.assert_study(LIGHTNING, {"command": f"{sys.executable} train.py {{x}}"})

    def test_lightning_as_the_function_of_a_study_file(self) -> None:
        self.assert_study(LIGHTNING, FUNCTION)

    def test_lightning_from_a_script_that_is_run_as_a_module(self) -> None:
        self.assert_search(LIGHTNING, arguments=("-m", "search"))

    def test_lightning_with_the_strategy_of_notebooks(self) -> None:
        self.assert_search(LIGHTNING, "'strategy': 'ddp_fork'")

    def test_pruning_ends_the_ranks_of_lightning(self) -> None:
        self.write("train.py", LIGHTNING)
        said = self.study(FUNCTION, budget={"epochs": 3}, search={"policy": "halving"})
        self.assertEqual(self.column("epochs"), [3, 1], said)
        processes = [file.name.partition("-")[2] for file in self.root.glob("process-*")]
        self.assertEqual(len(processes), 4)
        self.assertEqual([it for it in processes if pathlib.Path("/proc", it, "exe").exists()], [])

    def test_lightning_resumes_with_a_path_among_its_hyperparameters(self) -> None:
        self.write("train.py", LIGHTNING.replace('meet("joined")', "").replace("devices=2", "devices=1"))
        parks = {"search": {"policy": "halving"}, "run": {"slots": 1}, "budget": {"epochs": 3}}
        said = self.study({**FUNCTION, "resumes": True}, **parks)
        self.assertEqual(self.column("epochs"), [3, 1], said)
        self.assertIn("Restored all states", self.wallaby("logs", self.run_folder(), 0))

    def test_accelerate_launch(self) -> None:
        # `--multi_gpu` selects the launcher of several processes; the script puts them on the CPU.
        launch = f"{sys.executable} -m accelerate.commands.launch --multi_gpu --num_processes 2"
        self.assert_study(ACCELERATE, {"command": f"{launch} train.py {{x}}"})

    def test_notebook_launcher_as_the_function_of_a_study_file(self) -> None:
        self.assert_study(ACCELERATE, FUNCTION)

    def test_notebook_launcher_from_a_script(self) -> None:
        self.assert_search(ACCELERATE)
