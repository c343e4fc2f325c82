"""`uv run` gives a cluster's trials a package that the nodes lack."""

import os
import zipfile

from projects import Project

SCRIPT = """
# /// script
# dependencies = ["answer==1.0"]
# ///
import sys, answer, wallaby
wallaby.report(loss=answer.VALUE + int(sys.argv[1]))
"""


class Packages(Project):
    def test_a_script_declares_them(self):
        with zipfile.ZipFile(self.root / "answer-1.0-py3-none-any.whl", "w") as wheel:
            wheel.writestr("answer.py", "VALUE = 41")
            wheel.writestr("answer-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: answer\nVersion: 1.0\n")
            wheel.writestr("answer-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
            wheel.writestr("answer-1.0.dist-info/RECORD", "")
        self.write("train.py", SCRIPT)
        study = 'model.command = "uv run train.py {x}"\nsearch.space.x = [1, 2]\nobjective.metric = "loss"'
        self.write("s.toml", study)
        self.start_cluster(1, lambda _: ["--user", os.geteuid()])
        self.environment |= {"UV_FIND_LINKS": str(self.root), "UV_OFFLINE": "1"}
        self.wallaby("submit", "s.toml", "--name=s", "--env=UV_FIND_LINKS,UV_OFFLINE")
        self.wallaby("wait", "s")
        self.assertEqual(self.json("best", "s")["objective"], 42)
