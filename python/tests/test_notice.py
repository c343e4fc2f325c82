"""The notice of a preemption as platforms really give it: in a metadata service, or as a signal to one process."""

import http.server
import json
import os
import signal
import sys
import threading

from test_spot import RUN, Spot

from wallaby.process import program

SCONTROL = "#!/bin/sh\necho NodeName=host Arch=x86_64 NodeAddr=127.0.0.1\n"
# Its first process is the step's task.
SRUN = """#!/bin/sh
while [ "${1#--}" != "$1" ]; do shift; done
echo $$ > "$STEP_PID"
exec "$@"
"""


class Metadata(http.server.BaseHTTPRequestHandler):
    """Answers as the providers document it, and only with their headers."""

    def do_PUT(self):
        is_valid = self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]
        self.answer(*((200, "token") if is_valid else (400, "")))

    def do_GET(self):
        path, has_notice = self.path.partition("?")[0], self.server.notice.is_set()
        events = [
            {"EventType": "Freeze", "Resources": ["set_1"]},
            {"EventType": "Preempt", "Resources": ["set_1" if has_notice else "set_11"]},
        ]
        action = (200, '{"action": "terminate", "time": "2027-01-01T00:00:00Z"}') if has_notice else (404, "")
        header, value, answer = {
            "/latest/meta-data/spot/instance-action": ("X-aws-ec2-metadata-token", "token", action),
            "/metadata/instance/compute/name": ("Metadata", "true", (200, "set_1")),
            "/metadata/scheduledevents": ("Metadata", "true", (200, json.dumps({"Events": events}))),
            "/computeMetadata/v1/instance/preempted": (
                "Metadata-Flavor",
                "Google",
                (200, str(has_notice).upper()),
            ),
        }[path]
        self.server.polls += 1
        answer = (200, "{}") if self.server.is_foreign else answer
        self.answer(*(answer if self.headers[header] == value and not self.server.is_down else (401, "")))

    def answer(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class Clouds(Spot):
    def setUp(self):
        super().setUp()
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Metadata)
        self.server.notice, self.server.polls, self.server.is_down = threading.Event(), 0, False
        self.server.is_foreign = False
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)
        self.environment["WALLABY_METADATA_URL"] = f"http://127.0.0.1:{self.server.server_port}"

    def preempt_a_run(self, cloud):
        command = (*RUN, f"--set=run.notice={cloud}")
        run = self.halted(program(), *command)
        self.wait_for(lambda: self.server.polls > 2)
        self.assertIsNone(run.poll())
        self.server.notice.set()
        self.wait_for(lambda: "pausing" in (self.root / "spawned.log").read_text())
        # The machine's shutdown follows.
        self.lose_disk(run)
        self.assertEqual(run.returncode, 12)
        self.server.notice.clear()
        self.wallaby(*command)
        self.check("0 25")

    def test_ec2(self):
        self.preempt_a_run("ec2")

    def test_azure(self):
        self.preempt_a_run("azure")

    def test_gce(self):
        self.preempt_a_run("gce")

    def test_a_run_that_python_resumes_watches_too(self):
        command = (program(), *RUN, "--set=run.notice=ec2", "--run", "again", "--ensure")
        run = self.halted(*command)
        run.terminate()
        self.assertEqual(run.wait(120), 12)
        self.server.notice.set()
        self.assertEqual(self.spawn(*command).wait(120), 12)

    def test_an_unknown_response_gets_a_warning(self):
        self.server.is_foreign = True
        for cloud, expected in (("azure", "a list of Events"), ("gce", "TRUE or FALSE")):
            run = self.spawn(program(), *RUN, "--run", cloud, f"--set=run.notice={cloud}")
            self.wait_for(lambda it=expected: f"expected {it}" in (self.root / "spawned.log").read_text())
            run.terminate()
            self.assertEqual(run.wait(120), 12)

    def test_a_node_says_that_it_cannot_watch_and_later_hands_over(self):
        self.server.is_down = True
        self.submit(1, "--mirror", self.mirror, "--notice", "ec2")
        self.wait_for(lambda: "a preemption notice would be missed" in (self.root / "n0.log").read_text())
        self.server.is_down = False
        self.server.notice.set()
        self.assertEqual(self.nodes["n0"].wait(120), 0)
        self.server.notice.clear()
        self.replace_all(signal.SIGKILL)
        self.check("0 25", "study")


class Slurm(Spot):
    def test_a_signal_to_each_steps_first_process_keeps_the_last_save(self):
        for name, text in (("scontrol", SCONTROL), ("srun", SRUN)):
            self.write(f"../bin/{name}", text).chmod(0o755)
        self.environment.update(SLURM_JOB_NODELIST="host", SLURMD_NODENAME="host", STEP_PID=f"{self.root}/step")
        self.environment["PATH"] = f"{self.root}/bin:{self.environment['PATH']}"
        command = (sys.executable, "-m", "wallaby.slurm", "study.toml", "--run", "runs/s", "--interface", "lo")
        job = self.halted(*command)
        os.kill(int((self.root / "step").read_text()), signal.SIGTERM)
        job.terminate()
        self.assertEqual(job.wait(120), 143)
        (self.notes / "go").touch()
        self.assertEqual(self.spawn(*command).wait(240), 0, (self.root / "spawned.log").read_text())
        self.assertEqual((self.notes / "starts").read_text().split(), ["0", "25"])
