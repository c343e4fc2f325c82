"""The service: one conformance suite for local runs and cluster studies, and what only one of them has."""

import base64
import contextlib
import fcntl
import gzip
import http.client
import http.server
import io
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request

from servers import free_ports

from wallaby.process import program

DATA = "age,height,group\n" + "".join(f"{i % 97},{i % 13},{'ab'[i % 97 > 48]}\n" for i in range(300))
TABLE = """
study = {{ name = "{name}" }}
data = {{ path = "{path}", target = "group", partitions = 2 }}
search = {{ sampler = "random" }}
budget = {{ trials = {trials}, epochs = 2 }}
"""
# Its trials fail until the file `fixed` exists.
COMMAND = """
study = {{ name = "command" }}
model = {{ command = "echo trying {{x}}; test -e {folder}/fixed -o {{x}} = 1 && echo loss={{x}}" }}
search = {{ space = {{ x = [1, 2] }} }}
objective = {{ metric = "loss" }}
"""
PICTURE = "iVBORw0KGgoAAAANSUhEUgAAAAgAAAAICAAAAADhZOFXAAAADklEQVR4nGPgggIGyhgAWkgCgV8B018AAAAASUVORK5CYII="


class Server:
    """A REST API for the whole class, and a command line that reaches the same studies."""

    @classmethod
    def setUpClass(cls):
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.variables = {**os.environ, "XDG_CONFIG_HOME": str(cls.folder), "XDG_STATE_HOME": str(cls.folder)}
        (cls.folder / "people.csv").write_text(DATA)
        cls.serve()

    @classmethod
    def spawn(cls, *arguments):
        options = dict(cwd=cls.folder, env=cls.variables, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        process = cls.enterClassContext(subprocess.Popen([program(), *arguments], text=True, **options))
        cls.addClassCleanup(process.terminate)
        return process

    @classmethod
    def cli(cls, *arguments, code=0, stdin=None, variables=None):
        options = dict(cwd=cls.folder, env=variables or cls.variables, capture_output=True, text=True)
        done = subprocess.run([program(), *map(str, arguments)], input=stdin, timeout=120, **options)
        assert done.returncode == code, (arguments, done.returncode, done.stderr)
        return done

    def rest(self, path, body=None, status=200, **headers):
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        request = urllib.request.Request(f"{self.root}/api/v1{path}", data, headers)
        request.add_header("Authorization", f"Bearer {self.token}")
        try:
            response = urllib.request.urlopen(request, timeout=120)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            content = response.read()
        self.assertEqual(response.status, status, (path, content))
        return json.loads(content) if "json" in response.headers["Content-Type"] else content

    def file(self, name, trials=3):
        return TABLE.format(name=name, trials=trials, path=self.rest("/files/people.csv", DATA.encode())["path"])

    def start(self, name, trials=3):
        """The URL path of a new study."""
        return "/studies/" + self.rest("/studies", {"file": self.file(name, trials)})["study"]

    def wait(self, study, **fields):
        deadline = time.monotonic() + 120
        while not fields.items() <= (shown := self.rest(study)).items():
            self.assertLess(time.monotonic(), deadline, shown)
            time.sleep(0.05)
        return shown

    def wait_for_units(self, study, units):
        deadline = time.monotonic() + 120
        while (shown := self.rest(study))["units"] < units:
            self.assertLess(time.monotonic(), deadline, shown)
            time.sleep(0.05)


class Conformance(Server):
    def test_rest_and_the_command_line_give_the_same_results(self):
        study = self.start("same")
        run = self.wait(study, state="ended")["run"]
        for path, command in [
            ("", "show"),
            ("/trials", "trials"),
            (
                "/trials?sort=trial&descending=true&where=trial%3E0",
                "trials --sort trial --descending --where trial>0",
            ),
            ("/best", "best"),
            ("/hashes", "hashes"),
            ("/figures?trials=0,1", "report --brief --trials 0,1"),
        ]:
            with self.subTest(path):
                self.assertEqual(
                    self.rest(study + path), json.loads(self.cli(*command.split(), run, "--json").stdout)
                )
        self.assertEqual(self.rest(study + "/table").decode(), self.cli("trials", run, "--csv").stdout)
        predictions = self.rest(study + "/predict", {"rows": DATA, "keep": "age"}).decode()
        self.assertEqual(predictions, self.cli("predict", run, "--data", "people.csv", "--keep", "age").stdout)
        best = self.rest(study + "/best")["trial"]
        self.cli("weights", run, best, "--out", "weights")
        self.assertEqual(self.rest(f"{study}/trials/{best}/weights"), (self.folder / "weights").read_bytes())
        with tarfile.open(fileobj=io.BytesIO(self.rest(study + "/export?format=json"))) as archive:
            exported = json.load(archive.extractfile(study.split("/")[-1] + "/trials.json"))
        self.assertEqual(exported, self.rest(study + "/trials"))

    def test_a_study_is_paused_resumed_cancelled_and_deleted(self):
        study = self.start("steered", trials=100_000)
        self.rest(study + "/pause", {})
        units = self.wait(study, state="paused")["units"]
        self.rest(study + "/resume", {})
        self.wait(study, state="running")
        self.wait_for_units(study, units + 1)
        with self.assertRaises(AssertionError):
            self.rest(study + "/delete", {})
        self.rest(study + "/cancel", {})
        self.wait(study, state="ended", why="it was cancelled")
        self.assertIn("was cancelled", self.rest(study + "/extend", {"trials": "+1"}, 400)["detail"])
        self.rest(study + "/delete", {})
        self.rest(study, status=404)

    def test_a_change_with_an_idempotency_key_counts_once(self):
        study = self.start("once")
        self.wait(study, state="ended")
        for _ in range(2):
            self.rest(study + "/trials", {"config": {"learning_rate": 0.0125}}, Idempotency_Key="a")
        for key, trials in [("a", 5), ("a", 5), ("b", 7)]:
            self.rest(study + "/extend", {"trials": "+2"}, Idempotency_Key=key)
            run = self.wait(study, state="ended", trials_by_end={"completed": trials})["run"]
        self.cli("extend", run, "--trials", "+2", "--idempotency-key", "c")
        self.wait(study, state="ended", trials=9)
        self.assertIn(
            "earlier attempt", self.cli("extend", run, "--trials", "+2", "--idempotency-key", "c").stdout
        )
        self.assertEqual(self.rest(study)["trials"], 9)
        self.assertEqual(len(self.rest(study + "/trials?where=learning_rate=0.0125")), 1)

    def test_single_trials_are_extended_cloned_excluded_and_repeated(self):
        study = self.start("single")
        self.wait(study, state="ended")
        self.rest(study + "/extend", {"trial": 1, "epochs": "+1"})
        self.wait(study, state="ended", units=3 * 6 + 3)
        clone = {"config": {"learning_rate": 0.0125}, "from": 1, "weights": True, "epochs": 4}
        for _ in range(2):
            self.rest(study + "/trials", clone, Idempotency_Key="clone")
            self.wait(study, state="ended", trials_by_end={"completed": 4})
        [row] = self.rest(study + "/trials?where=clone_of=1")
        self.assertEqual((row["from"], row["epochs"], row["config.learning_rate"]), (1, 4, 0.0125))
        self.assertIn("has already ended", self.rest(study + "/cancel", {"trial": 0}, 400)["detail"])
        self.rest(study + "/extend", {"repeats": 4})
        best = self.wait(study, state="ended", trials_by_end={"completed": 8})["best"]
        self.assertEqual((best["trial"], best["repeats"]["trials"]), (6, [6, 7]))
        self.rest(study + "/label", {"trial": best["repeats"]["of"], "excluded": True})
        run = self.wait(study, state="ended")["run"]
        self.assertNotEqual(self.rest(study + "/best")["config"], best["config"])
        self.cli("predict", run, "--data", "people.csv")
        self.cli("verify", run)

    def test_one_trial_is_stopped_and_its_study_goes_on(self):
        command = COMMAND.format(folder=self.folder).replace('"command"', '"stuck"')
        command = command.replace("echo trying {x}", "test {x} = 2 && sleep 600")
        (self.folder / "stuck").mkdir()
        (self.folder / "stuck/study.toml").write_text(command)
        self.spawn(self.verb, "stuck/study.toml")
        study, deadline = "/studies/stuck" + self.suffix, time.monotonic() + 120
        while not any(listed["study"] == "stuck" and listed["best"] for listed in self.rest("/studies")):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        self.rest(study + "/cancel", {"trial": 1})
        self.wait(study, state="ended", trials_by_end={"completed": 1, "cancelled": 1})

    def test_labels_are_stored_and_archived_studies_are_hidden(self):
        study = self.start("labelled")
        self.wait(study, state="ended")
        self.rest(study + "/label", {"tags": "a, b", "archived": True})
        self.rest(study + "/label", {"trial": 2, "note": "good"})
        label = self.rest(study)["label"]
        self.assertEqual((label["tags"], label["trials"]), (["a", "b"], {"2": "good"}))
        listed = [[it["study"] for it in self.rest(path)] for path in ("/studies", "/studies?all=true")]
        self.assertEqual(["labelled" in names for names in listed], [False, True])

    def test_failed_trials_have_logs_and_can_be_retried(self):
        (self.folder / "code").mkdir()
        (self.folder / "code/study.toml").write_text(COMMAND.format(folder=self.folder))
        self.cli(self.verb, "code/study.toml")
        study = "/studies/command" + self.suffix
        self.wait(study, state="ended", trials_by_end={"completed": 1, "failed": 1})
        [failed] = self.rest(study + "/trials?where=end=failed")
        self.assertIn(b"trying 2", self.rest(f"{study}/trials/{failed['trial']}/log"))
        (self.folder / "fixed").touch()
        self.rest(study + "/retry", {})
        self.wait(study, state="ended", trials_by_end={"completed": 2})

    def test_errors_have_the_status_of_their_cause(self):
        study = self.start("errors")
        self.wait(study, state="ended")
        for path, body, status, detail in [
            ("/studies/missing", None, 404, "missing"),
            ("/studies/missing/extend", {"trials": 9}, 404, "missing"),
            (study + "/trials?sort=acuracy", None, 400, "did you mean accuracy"),
            (study + "/trials?colour=red", None, 400, "colour"),
            (study + "/extend", {"trials": True}, 400, "trials"),
            (study + "/extend", [], 400, "JSON object"),
            (study + "/pause", {}, 400, "running"),
            (study + "/label", {"trial": 3, "note": ""}, 400, "has 3 trials"),
            (study + "/retry", {"trials": [0]}, 400, "expected a failed trial"),
            (study + "/trials/0/log", None, 400, "printed nothing"),
            (study + "/predict", {"rows": "age\n1\n"}, 422, "height"),
            ("/check", {"file": "[serch]"}, 422, "did you mean"),
        ]:
            with self.subTest(path=path, body=body):
                self.assertIn(detail, self.rest(path, body, status)["detail"])


class Local(Conformance, unittest.TestCase):
    verb, suffix = "run", "-1"

    @classmethod
    def serve(cls):
        cls.root, cls.token = cls.spawn("ui", "--no-open").stdout.readline().strip().split("/?token=")

    def test_a_running_study_is_followed_without_reading_its_journal_again(self):
        study = self.start("tail", trials=100_000)
        shown = self.wait(study, state="running")
        self.addCleanup(os.kill, shown["process"], signal.SIGKILL)
        # The running process keeps the file open.
        pathlib.Path(shown["run"], "journal.redb").rename(self.folder / "moved.redb")
        self.wait_for_units(study, shown["units"] + 100)

    def test_a_reader_waits_for_the_journal_of_a_run_that_is_starting(self):
        run = pathlib.Path(self.wait(self.start("starting"), state="ended")["run"])
        with open(run / "run.lock") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            hidden = (run / "journal.redb").rename(self.folder / "starting.redb")
            threading.Timer(0.5, hidden.rename, [run / "journal.redb"]).start()
            self.assertEqual(len(json.loads(self.cli("trials", run, "--json").stdout)), 3)


class Cluster(Conformance, unittest.TestCase):
    verb, suffix = "submit", ""

    @classmethod
    def serve(cls):
        listen, cls.port = free_ports(2)
        cls.cli("cluster", "init", "one")
        cls.variables |= {"WALLABY_CLUSTER": "one/cluster.toml", "WALLABY_CLUSTER_SEEDS": f"127.0.0.1:{listen}"}
        # The command line and the token are one user, who owns all studies.
        cls.variables["USER"] = "ann"
        flags = f"--listen 127.0.0.1:{listen} --web 127.0.0.1:{cls.port} --user {os.geteuid()}"
        node = cls.spawn("node", *flags.split(), "--python", sys.executable)
        assert any("takes part" in line for line in iter(node.stdout.readline, ""))
        cls.root, cls.token = f"http://127.0.0.1:{cls.port}", cls.cli("user", "add", "ann").stdout.strip()

    def test_an_oversized_body_is_rejected_from_its_announced_length(self):
        lengths = {"/api/v1/files/big.csv": 5 << 30, "/api/v1/check": 100 << 20, "/v1/studies": 17 << 20}
        headers = f"Host: 127.0.0.1:{self.port}\r\nAuthorization: Bearer {self.token}\r\nExpect: 100-continue"
        for path, length in lengths.items():
            with socket.create_connection(("127.0.0.1", self.port), timeout=120) as link:
                link.sendall(f"POST {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n".encode())
                with link.makefile("rb") as response:
                    self.assertIn(b" 413 ", response.readline(), path)

    def test_a_command_with_an_unknown_outcome_can_be_repeated(self):
        study = self.start("unknown")
        self.wait(study, state="ended")
        variables = {name: value for name, value in self.variables.items() if "WALLABY_CLUSTER" not in name}
        lossy = threading.Event()
        with losing_responses(self.port, lossy) as url:
            self.cli("login", url, stdin=self.token, variables=variables)
            login = self.folder / "wallaby/login.json"
            login.write_text(json.dumps({"addresses": [url], "token": self.token}))
            extend = ("extend", "unknown", "--trials", "+16")
            lossy.set()
            self.assertIn("safe to repeat", self.cli(*extend, code=17, variables=variables).stderr)
            lossy.clear()
            self.assertEqual(self.rest(study)["trials"], 19)
            self.assertIn("earlier attempt", self.cli(*extend, variables=variables).stdout)
            self.assertEqual(self.rest(study)["trials"], 19)
            self.cli(*extend, variables=variables)
            self.assertEqual(self.rest(study)["trials"], 35)

    def test_a_user_of_a_node_reads_only_uploaded_files_and_runs_no_code(self):
        pictures = [self.folder / name for name in ("one.png", "two.png")]
        for picture in pictures:
            picture.write_bytes(base64.b64decode(PICTURE))
        table = "picture,kind\n" + "".join(f"{pictures[i % 2]},{i % 2}\n" for i in range(40))
        path = self.rest("/files/table.csv", table.encode())["path"]
        file = f'[data]\ntarget = "kind"\npath = "{path}"\n'
        self.assertIn("images of 8 × 8", self.cli("check", "-", stdin=file).stdout)
        self.assertIn("strings", self.rest("/check", {"file": file})["columns"][0]["holds"])
        for denied in [
            file.replace(path, str(self.folder / "people.csv")),
            file.replace(path, os.path.dirname(path)),
            file.replace(path, os.path.dirname(path) + "/../../../../../people.csv"),
            file + f'test = "{self.folder}/people.csv"\n',
            file + '[search]\nknown = "run"\n',
            '[model]\ncommand = "echo loss=1"\n[objective]\nmetric = "loss"\n',
        ]:
            for route in ("/check", "/studies"):
                with self.subTest(route=route, file=denied):
                    self.assertIn("`wallaby submit` starts", self.rest(route, {"file": denied}, 422)["detail"])
        self.rest("/devices", status=403)

    def test_a_node_runs_no_class_to_predict(self):
        examples = pathlib.Path(__file__).parents[2] / "examples/python"
        self.cli(
            "submit", examples / "digits.toml", "--name", "own", "--set=budget.trials=1", "--set=budget.epochs=1"
        )
        self.wait("/studies/own", state="ended")
        rows = gzip.decompress((examples.parent / "digits/digits.csv.gz").read_bytes()).decode()
        self.assertIn("does not run user code", self.rest("/studies/own/predict", {"rows": rows}, 422)["detail"])


@contextlib.contextmanager
def losing_responses(port, lossy):
    """The URL of a proxy to `port`. While `lossy` is set, it forwards changes but responds with 504."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as server:
                server.request(self.command, self.path, body, dict(self.headers))
                response = server.getresponse()
                content = response.read()
            self.send_response(504 if lossy.is_set() and self.command != "GET" else response.status)
            for name, value in response.getheaders():
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_POST = do_PUT = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
