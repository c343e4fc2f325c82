"""What a trial writes in the project is its own. Data sets, trackers' stores and numbered outputs are shared."""

import functools
import http.server
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import threading

from scripts_of_users import UserProject

# Both trials save, and then both load.
TRAIN = """
import os, pathlib, subprocess, sys, tempfile
from meeting import meet

HERE = pathlib.Path(__file__).resolve().parent

def objective(config):
    x, path = config["x"], %s
    assert open("data/rows.txt").read() == "rows"
    %s
    meet("saved")
    return float(open(path).read())

if __name__ == "__main__":
    print("loss:", objective({"x": sys.argv[1]}))
"""
WRITE = "pathlib.Path(path).write_text(str(x))"
NATIVE_WRITE = "subprocess.run(f'echo {x} > {path}', shell=True, check=True)"

SCRIPT = """
import os, pathlib, shutil, sys, tempfile, time, urllib.request
from pathlib import Path
x = int(sys.argv[1])
def count(): print(x, file=open(os.environ["MEETINGS"] + "/count", "a"))
"""

COMMAND = {"command": f"{sys.executable} train.py {{x}} {{trial}}"}
FUNCTION = {"function": "train.py:objective"}
ONE_SLOT = {"run": {"slots": 1}}

HAS_NAMESPACES = shutil.which("unshare") and not subprocess.call(["unshare", "-Urm", "true"])


class View(UserProject):
    """As this system has it."""

    def setUp(self):
        super().setUp()
        self.write("out/best.txt", "9")
        self.write("data/rows.txt", "rows")

    def study(self, *arguments, **sections):
        for file in (self.root / "meetings").iterdir():
            file.unlink()
        return super().study(*arguments, **sections)

    def run_folder(self):
        return self.project / f"runs/run-{self.runs}"

    def tune(self, body, trials=3, **sections):
        self.write("train.py", SCRIPT + body)
        said = self.study(COMMAND, trials, **sections)
        self.assertEqual(self.column("objective"), list(range(1, trials + 1)), said)

    def counted(self):
        return (self.root / "meetings/count").read_text().split()

    def kept(self):
        folder = self.run_folder() / "best/files"
        return {str(it.relative_to(folder)): it.read_text() for it in folder.rglob("*") if it.is_file()}

    def test_commands_and_functions_load_their_own_file_and_the_winner_keeps_it(self):
        self.write("train.py", TRAIN % ("'out/best.txt'", NATIVE_WRITE))
        for model, code in ((COMMAND, {}), (FUNCTION, {}), (COMMAND, {"snapshot": True})):
            said = self.study(model, code=code)
            self.assertEqual(self.column("objective"), [1, 2], said)
            self.assertEqual(self.kept(), {"out/best.txt": "1\n"})
        self.assertEqual((self.project / "out/best.txt").read_text(), "9")

    def test_forks_of_the_caller_do_so_beside_their_module(self):
        self.write("train.py", TRAIN % ("HERE / 'best.txt'", WRITE))
        call = "wallaby.run(objective, space={'x': [1, 2]}, metric='loss', slots=2)"
        said = self.script(
            "import wallaby\nfrom train import objective", f"print(sorted({call}.trials.objective))"
        )
        self.assertIn("[1.0, 2.0]", said)
        self.assertFalse((self.project / "best.txt").exists())

    def test_a_shared_directory_is_a_choice(self):
        self.write("train.py", TRAIN % ("'best.txt'", WRITE))
        self.study(COMMAND, code={"working_directory": "shared"})
        self.assertEqual(self.column("objective"), [float((self.project / "best.txt").read_text())] * 2)

    def test_both_folders_are_kept_and_renames_cross_them(self):
        self.tune("""
folder = Path(os.environ["WALLABY_FOLDER"])
Path("next").write_text("in the folder"); os.replace("next", folder / "model.txt")
next = tempfile.mktemp(); Path(next).write_text("in the project"); os.replace(next, "model.txt")
os.rename("out", "earlier")
tempfile.mkdtemp(prefix=f"left-by-{Path(os.environ['MEETINGS']).parent.name}")
assert len(list(Path().rglob("model.txt"))) <= 2
print("loss:", x)""")
        self.assertEqual([self.kept()[it] for it in ("model.txt", "project/model.txt")],
                         ["in the folder", "in the project"])  # fmt: skip
        self.assertEqual(os.listdir(self.project / "out"), ["best.txt"])
        self.assertEqual(list(self.root.parent.glob(f"left-by-{self.root.name}*")), [])

    def test_a_trial_finds_its_save_after_a_crash(self):
        self.tune(
            """
done = int(Path("model.pt").read_text()) if Path("model.pt").exists() else 0
for epoch in range(done + 1, 5):
    time.sleep(0.1); count()
    Path("model.pt").write_text(str(epoch))
    print(f"epoch {epoch} loss: {x + 4 - epoch}"); time.sleep(0.1)
    if epoch == 2: os.kill(os.getpid(), 9)""",
            trials=2,
            search={"policy": "none"},
        )
        self.assertEqual(sorted(self.counted()), ["1"] * 4 + ["2"] * 4)
        self.assertEqual(self.kept(), {"model.pt": "4"})

    def serve(self):
        """Returns the address of a server of `set.tar.gz` and its source, and the paths that it has served."""
        self.write("../served/source/rows.csv", "1,2")
        shutil.make_archive(str(self.root / "served/set"), "gztar", self.root / "served/source")
        served = []

        class Handler(http.server.SimpleHTTPRequestHandler):
            def log_request(self, *_):
                served.append(self.path)

        server = http.server.HTTPServer(
            ("127.0.0.1", 0), functools.partial(Handler, directory=self.root / "served")
        )
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.environment["no_proxy"] = "127.0.0.1"
        return f"http://127.0.0.1:{server.server_port}", served

    def test_trials_that_start_together_download_once(self):
        address, served = self.serve()
        self.tune(
            f"""
from meeting import meet
is_missing = not Path("rows.csv").exists(); meet("checked")
if is_missing: urllib.request.urlretrieve("{address}/source/rows.csv", "rows.csv")
assert Path("rows.csv").read_text() == "1,2"
print("loss:", x)""",
            trials=2,
        )
        self.assertEqual((served, self.kept()), (["/source/rows.csv"], {}))

    def test_a_download_is_withdrawn_if_another_has_its_name(self):
        address, _ = self.serve()
        for name, number in (("a", 1), ("b", 2)):
            self.write(f"../served/{name}/rows", str(number))
        self.tune(
            f"""
from meeting import meet
is_missing = not Path("rows").exists(); meet("checked")
if is_missing: urllib.request.urlretrieve("{address}/" + " ab"[x] + "/rows", "rows")
print("loss:", Path("rows").read_text())""",
            trials=2,
        )
        self.assertEqual([it.name.split("-")[0] for it in self.project.glob("rows*")], ["rows.withdrawn"])

    def test_a_download_that_only_its_query_selects_is_not_shared(self):
        address, served = self.serve()
        self.tune(
            f"""
if not os.path.exists("rows"): urllib.request.urlretrieve("{address}/?set=" + " abc"[x], "rows")
print("loss:", x)""",
            **ONE_SLOT,
        )
        self.assertEqual(served, ["/?set=a", "/?set=b", "/?set=c"])

    def test_a_download_that_a_script_repeats_reaches_the_server(self):
        address, served = self.serve()
        fetch = f"urllib.request.urlretrieve('{address}/source/rows.csv', 'rows.csv')"
        self.tune(f"{fetch}; {fetch}; print('loss:', x)", trials=1)
        self.assertEqual(len(served), 2)

    def test_a_response_is_a_download_only_if_it_is_written_unchanged(self):
        address, served = self.serve()
        fetch = f"urllib.request.urlopen('{address}/source/rows.csv').read()"
        self.tune(
            f"""
if not Path("rows.csv").exists(): Path("rows.csv").write_bytes({fetch})
assert Path("rows.csv").read_text() == "1,2"
print("loss:", x)""",
            **ONE_SLOT,
        )
        self.assertEqual(len(served), 1)
        self.tune(
            f"""
if not Path("own.csv").exists(): Path("own.csv").write_bytes({fetch}.replace(b"1", b"%d" % (x % 4 + 2)))
print("loss:", int(Path("own.csv").read_text()[0]) - 2)""",
            **ONE_SLOT,
        )

    def test_a_download_is_fetched_once_and_is_no_checkpoint(self):
        address, _ = self.serve()
        self.tune(
            f"""
if not Path("set.tar.gz").exists():
    count()
    urllib.request.urlretrieve("{address}/set.tar.gz", "set.tar.gz")
    shutil.unpack_archive("set.tar.gz", "set")
assert Path("set/rows.csv").read_text() == "1,2"
Path("model.pt").write_text(str(x))
print("loss:", x)""",
            **ONE_SLOT,
        )
        self.assertEqual((len(self.counted()), self.kept()), (1, {"model.pt": "1"}))
        self.assertEqual((self.project / "set/rows.csv").read_text(), "1,2")

    def test_what_trials_prepare_alike_is_shared_and_a_cache_that_differs_is_not(self):
        self.write("train.py", SCRIPT.replace("= int(", "= float(") + """
if not Path("data/train.bin").exists():
    count(); Path("data/train.bin").write_text("rows" * 300_000); Path("data/test.bin").write_text("other rows")
if not Path("data/tokens.bin").exists():
    Path("data/tokens.bin").write_text(str(x))
assert Path("data/train.bin").read_text() == "rows" * 300_000 and Path("data/test.bin").exists()
print("loss:", Path("data/tokens.bin").read_text())""")  # fmt: skip
        self.study(COMMAND, search={"space": {"x": {"low": 0.1, "high": 0.9}}}, budget={"trials": 4}, **ONE_SLOT)
        self.assertEqual(self.column("objective"), self.column("config.x"))
        self.assertEqual(len(self.counted()), 2)
        self.assertEqual(sorted(os.listdir(self.project / "data")), ["rows.txt", "test.bin", "train.bin"])

    def test_what_a_hyperparameter_may_have_selected_is_not_shared(self):
        for number in (1, 2, 3):
            self.write(f"../served/source/{number}", str(number))
        served = self.root / "served"
        shutil.make_archive(str(served / "set"), "gztar", served / "source")
        self.tune(
            f"""
if not os.path.exists("weights"): urllib.request.urlretrieve(f"file://{served}/source/{{x}}", "weights")
print("loss:", Path("weights").read_text())""",
            **ONE_SLOT,
        )
        for name, number in (("a", 1), ("b", 2), ("c", 3)):
            self.write(f"../served/source/{name}.emb", str(number))
        self.tune(
            f"""
if not os.path.exists("rows"): urllib.request.urlretrieve(f"file://{served}/source/{{chr(96 + x)}}.emb", "rows")
print("loss:", Path("rows").read_text())""",
            **ONE_SLOT,
        )
        self.tune(
            f"""
if not os.path.exists("set"): shutil.unpack_archive("{served}/set.tar.gz", "set")
for name in sorted(os.listdir("set"))[:x]: os.remove(f"set/{{name}}")
print("loss:", 3 - len(os.listdir("set")))""",
            **ONE_SLOT,
        )
        self.tune(
            """
if not os.path.exists("sizes"): Path("sizes").write_text(str(x // 3) * (2 << 20))
print("loss:", x + int(Path("sizes").read_text()[0]) - x // 3)""",
            **ONE_SLOT,
        )

    def test_a_function_finds_the_folder_that_its_import_has_made(self):
        self.write("train.py", """
            import os
            os.makedirs("made", exist_ok=True)
            def objective(config):
                return open("made/model.pt", "w").write("x" * config["x"])
        """)  # fmt: skip
        said = self.study(FUNCTION)
        self.assertEqual(self.column("objective"), [1, 2], said)

    def test_trackers_and_numbered_outputs_reach_the_project_and_no_later_trial(self):
        self.tune(
            """
import sqlite3, uuid
os.makedirs(f"mlruns/0/run-{x}/artifacts"); Path(f"mlruns/0/run-{x}/meta.yaml").write_text("")
with sqlite3.connect("mlflow.db") as store:
    store.execute("create table if not exists runs (x)"); store.execute("insert into runs values (?)", [x])
for name in ("results", f"results/{sys.argv[2]}", "logs", "tracked", "saves"): os.mkdir(name)
Path(f"results/{sys.argv[2]}/model.pt").write_text(str(x))
for name in (f"logs/events.out.tfevents.{x}", f"tracked/{uuid.uuid4()}", "saves/epoch_1.pt"): Path(name).touch()
print("loss:", x)""",
            **ONE_SLOT,
        )
        self.assertEqual(len(list(self.project.glob("mlruns/0/run-*/artifacts"))), 3)
        self.assertEqual([(self.project / f"results/{it}/model.pt").read_text() for it in range(3)], list("123"))
        self.assertEqual([len(os.listdir(self.project / it)) for it in ("logs", "tracked")], [3, 3])
        store = sqlite3.connect(self.project / "mlflow.db")
        self.addCleanup(store.close)
        self.assertEqual(store.execute("select x from runs").fetchall(), [(1,), (2,), (3,)])
        self.assertFalse((self.project / "saves").exists() or any("mlruns" in it for it in self.kept()))

    def test_a_trial_that_starts_slowly_does_not_find_the_outputs_of_another(self):
        self.tune(
            """
from meeting import meet
third = Path(os.environ["MEETINGS"], "third")
third.touch() if x == 3 else meet("started")
while x == 2 and not third.exists(): time.sleep(0.01)
os.makedirs("logs/version_0"); Path(f"logs/version_0/events.out.tfevents.{x}").touch()
print("loss:", x)"""
        )
        self.assertEqual(len(os.listdir(self.project / "logs/version_0")), 3)

    def test_a_store_that_cannot_reach_the_project_is_kept_with_the_trial(self):
        def block():
            (self.root / "gate").read_text()
            self.write("mlruns", "a file is in the way")
            (self.root / "gate").write_text("")

        os.mkfifo(self.root / "gate")
        threading.Thread(target=block, daemon=True).start()
        self.tune(
            f"""
os.mkdir("mlruns"); Path("mlruns/run").write_text(str(x))
gate = Path({str(self.root / "gate")!r}); gate.write_text(""); gate.read_text()
print("loss:", x)""",
            trials=1,
        )
        self.assertEqual(self.kept(), {"mlruns/run": "1"})

    def test_a_fork_of_the_caller_runs_its_own_exit_handlers(self):
        said = self.script(f"""
            import atexit, wallaby
            def note(text): print(text, file=open({str(self.root / "ended")!r}, "a"))
            atexit.register(note, "caller")
            def objective(config):
                atexit.register(note, "trial")
                return config["x"]
            wallaby.run(objective, space={{"x": [1, 2]}}, metric="loss")
        """)  # fmt: skip
        self.assertEqual((self.root / "ended").read_text().split(), ["trial", "trial", "caller"], said)

    def test_the_rows_of_an_earlier_run_are_not_the_trials(self):
        self.write("metrics.csv", "epoch,loss\n1,0.5\n")
        self.tune(
            "print(f'2,{x}', file=open('metrics.csv', 'a'))", objective={"metric": "loss", "file": "metrics.csv"}
        )


class WithoutRoot(View):
    launcher = ["unshare", "--map-user=1000", "--map-group=1000"] if HAS_NAMESPACES else []


class WithoutMounts(View):
    """As in a container."""

    launcher = ["unshare", "-Ur", "setpriv", "--bounding-set=-sys_admin"] if HAS_NAMESPACES else []

    def large_files(self):
        for number in range(600):
            self.write(f"out/{number}", "old")
        for name in ("model.pt", "large.bin"):
            os.truncate(self.write(name, "old"), 40 << 20)

    def test_large_data_is_linked_and_python_does_not_write_through(self):
        self.large_files()
        writes = [
            "assert len(list(pathlib.Path('out').rglob('*'))) == len(next(os.walk('out'))[2]) == 601",
            "pathlib.Path('out/3').resolve().unlink(); subprocess.run('rm out/4', shell=True)",
            "import torch; torch.save(x, 'model.pt'); assert os.path.getsize('model.pt') < 1 << 20",
            "open('large.bin', 'r+').write('new'); assert os.path.getsize('large.bin') == 40 << 20",
            "os.remove('out/1'); open('out/2', 'a').write('er'); assert open('out/2').read() == 'older'",
        ]
        self.write("train.py", TRAIN % ("'out/best.txt'", "; ".join([*writes, WRITE])))
        said = self.study(COMMAND)
        self.assertEqual(self.column("objective"), [1, 2], said)
        self.assertEqual(sorted(os.listdir(self.run_folder() / "best/files/out")), ["2", "best.txt"])
        for name in ("model.pt", "large.bin", "out/1", "out/2", "out/3", "out/4"):
            self.assertEqual((self.project / name).read_bytes().rstrip(b"\0"), b"old")

    def test_a_write_that_cannot_be_private_is_an_error(self):
        self.large_files()
        self.write("train.py", TRAIN % ("'model.pt'", NATIVE_WRITE))
        self.assertIn("model.pt changed while the trial ran", self.study(COMMAND))
        self.assertEqual(self.column("objective"), [None, None])
        path = json.dumps(str(self.project / "best.txt"))
        self.write("train.py", f"{SCRIPT}Path({path}).write_text('model'); print('loss:', x)")
        self.assertRegex(self.study(COMMAND, **ONE_SLOT), "another trial has written .*best.txt")
