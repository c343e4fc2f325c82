"""Files that concurrent trials overwrite are named, and the remedies that the warning gives work."""

import os
import re
import sys

from scripts_of_users import UserProject

PRIVATE = {"working_directory": "private"}

# Both trials save, and then both load.
TRAIN = """
import os, pathlib, subprocess, sys, time, wallaby
from meeting import meet

def objective(config):
    x, path = config["x"], %s
    %s
    meet("saved")
    return float(open(path).read())

if __name__ == "__main__":
    print("loss:", objective({"x": sys.argv[1]}))
"""

WRITE = "pathlib.Path(path).write_text(str(x))"
NATIVE_WRITE = "subprocess.run(f'echo {x} > {path}', shell=True, check=True)"

COMMAND = {"command": f"{sys.executable} train.py {{x}}"}
FUNCTION = {"function": "train.py:objective"}

# In turns: the trial with x = 1 first.
SHELL = """
x=$1
wait_for() { until [ -e "$MEETINGS/$1" ]; do sleep 0.1; done; }
touch "$MEETINGS/start-$x"; wait_for start-$((3 - x))
for epoch in 1 2 3; do
  [ $x = 1 ] || wait_for 1-$epoch
  %s
  sleep 0.2; touch "$MEETINGS/$x-$epoch"; wait_for 2-$epoch
done
echo loss: $x
"""


def named(said: str) -> set[str]:
    return set(re.findall(r"concurrent trials overwrite (\S+),", said))


class Meetings(UserProject):
    def study(self, *arguments, **sections):
        for file in (self.root / "meetings").iterdir():
            file.unlink()
        return super().study(*arguments, **sections)

    def search(self, settings: str = "None") -> str:
        call = f"wallaby.run(objective, space={{'x': [1, 2]}}, metric='loss', slots=2, settings={settings})"
        report = f"print('VALUES', sorted({call}.trials['objective']))"
        return self.script("import wallaby\nfrom train import objective", report)


class SharedFiles(Meetings):
    def test_the_file_is_named_for_commands_functions_and_forks(self) -> None:
        self.write("train.py", TRAIN % ("'best.txt'", WRITE))
        for said in (self.search(), self.study(COMMAND), self.study(FUNCTION)):
            self.assertEqual(named(said), {"best.txt"}, said)
            self.assertIn('code.working_directory = "private"', said)

    def test_torch_save_and_a_rename_outside_the_project_are_named(self) -> None:
        save = "import torch; torch.save(x, 'model.pt'); open(f'{x}', 'w').write('1'); os.replace(f'{x}', path)"
        self.write("train.py", TRAIN % ("'../best.txt'", save))
        self.assertEqual(named(self.study(COMMAND)), {"model.pt", str(self.root / "best.txt")})

    def test_writes_of_other_languages_are_named_and_logs_and_own_files_are_not(self) -> None:
        writes = [
            "echo $x $epoch > best.txt",
            "mkdir -p new/deep; echo $x $epoch > new/deep/best.txt",
            "echo $x $epoch > tmp-$x; sleep 0.05; mv tmp-$x renamed.txt",
            "echo $x $epoch >> all.txt; echo $x $epoch > own-$x.txt; echo $x $epoch > slot-$WALLABY_SLOT.txt",
        ]
        self.write("train.sh", SHELL % "\n".join(writes))
        said = self.study({"command": "sh train.sh {x}"})
        self.assertEqual(named(said), {"best.txt", "new/deep/best.txt", "renamed.txt"}, said)

    def test_logs_caches_and_the_files_of_earlier_trials_are_not_named(self) -> None:
        self.environment.pop("PYTHONDONTWRITEBYTECODE", None)
        write = f"{WRITE}; {WRITE}; print(x, file=open('results.csv', 'a')); open('data.lock', 'w')"
        self.write("train.py", TRAIN % ("f'slot-{wallaby.context().slot}'", write))
        self.assertEqual(named(self.study(COMMAND, trials=4)), set())
        self.assertEqual(self.column("objective"), [1, 2, 3, 4])

    def test_a_trial_that_fails_names_the_file_in_its_error(self) -> None:
        self.write("train.py", TRAIN % ("'best.txt'", "open(path, 'w').write('x'); meet(0); time.sleep(0.5)"))
        self.assertRegex(self.study(FUNCTION), "ValueError.*concurrent trials overwrite best.txt")

    def test_the_checkpoint_folder_is_a_remedy(self) -> None:
        for folder in ("wallaby.folder()", "os.environ['WALLABY_FOLDER']"):
            self.write("train.py", TRAIN % (f"os.path.join({folder}, 'best.txt')", WRITE))
            self.assertEqual((named(self.study(COMMAND)), self.column("objective")), (set(), [1, 2]))


class PrivateDirectories(Meetings):
    def setUp(self) -> None:
        super().setUp()
        self.write("out/best.txt", "9")
        self.write("data/rows.txt", "rows")
        (self.root / "beside.txt").write_text("beside")

    def train(self, write: str) -> None:
        reads = "assert open('data/rows.txt').read() + open('../beside.txt').read() == 'rowsbeside'"
        self.write("train.py", TRAIN % ("'out/best.txt'", f"{reads}; {write}; open('new.txt', 'w')"))

    def forbid_overlays(self) -> None:
        """An overlay cannot keep its changes inside the folder that it covers."""
        (self.project / "t").mkdir()
        self.environment["TMPDIR"] = str(self.project / "t")

    def assert_untouched(self) -> None:
        self.assertEqual((self.project / "out/best.txt").read_text(), "9")
        self.assertFalse((self.project / "new.txt").exists())

    def assert_private(self) -> None:
        self.train(NATIVE_WRITE)
        said = self.search("{'code.working_directory': 'private'}")
        self.assertIn("VALUES [1.0, 2.0]", said)
        for model in (COMMAND, FUNCTION):
            for code in (PRIVATE, {**PRIVATE, "snapshot": True}):
                self.train(NATIVE_WRITE)
                if "snapshot" in code:
                    script = self.project / "train.py"
                    script.write_text(script.read_text().replace("../beside.txt", str(self.root / "beside.txt")))
                said += self.study(model, code=code)
                self.assertEqual(self.column("objective"), [1, 2], said)
        self.assertEqual(named(said), set())
        self.assert_untouched()

    def test_reads_work_and_writes_stay_with_the_trial(self) -> None:
        self.assert_private()

    def test_the_same_holds_without_an_overlay(self) -> None:
        self.forbid_overlays()
        self.assert_private()

    def test_without_an_overlay_large_data_is_linked_and_python_does_not_write_through(self) -> None:
        self.forbid_overlays()
        for number in range(600):
            self.write(f"out/{number}", "old")
        for name in ("model.pt", "large.bin"):
            os.truncate(self.write(name, "old"), 40 << 20)
        writes = [
            "assert os.path.islink('out') and os.path.islink('model.pt')",
            "import torch; torch.save(x, 'model.pt'); assert os.path.getsize('model.pt') < 1 << 20",
            "open('large.bin', 'r+').write('new'); assert os.path.getsize('large.bin') == 40 << 20",
            "os.remove('out/1'); open('out/2', 'a').write('er'); assert open('out/2').read() == 'older'",
        ]
        self.train("; ".join([*writes, WRITE]))
        said = self.study(COMMAND, code=PRIVATE)
        self.assertEqual(self.column("objective"), [1, 2], said)
        self.assertIn("link to what is too large to copy", said)
        self.assert_untouched()
        for name in ("model.pt", "large.bin", "out/1", "out/2"):
            self.assertEqual((self.project / name).read_bytes().rstrip(b"\0"), b"old")
