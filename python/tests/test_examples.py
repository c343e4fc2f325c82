"""Runs the examples of the documentation, each in a process and a folder of its own, as a notebook would not."""

import importlib.util
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

DOCS = pathlib.Path(__file__).parents[2] / "docs"


class Examples(unittest.TestCase):
    def test_what_stands_beside_other_tools_runs(self):
        blocks = re.findall(r"```python\n(.*?)```", (DOCS / "moving.md").read_text(), re.DOTALL)
        ours = [block for block in blocks if "import wallaby" in block]
        self.assertGreater(len(ours), 5)
        for block in ours:
            title = next(line for line in block.splitlines() if "wallaby." in line)
            with self.subTest(title):
                missing = [name for name in ("keras", "torch", "sklearn") if self.lacks(block, name)]
                python = sys.executable
                if "keras" in missing and "WALLABY_KERAS_ENV" in os.environ:
                    python = pathlib.Path(os.environ["WALLABY_KERAS_ENV"], "bin", "python")
                elif missing:
                    self.skipTest(f"{missing} is not here")
                with tempfile.TemporaryDirectory() as folder:
                    script = pathlib.Path(folder, "script.py")
                    script.write_text(block)
                    done = subprocess.run([python, script], cwd=folder, capture_output=True, text=True)
                    self.assertEqual(done.returncode, 0, done.stderr)

    def lacks(self, block, name):
        found = importlib.util.find_spec(name)
        # A folder of this name is found too, and is no package.
        return f"import {name}" in block and not (found and found.origin)


if __name__ == "__main__":
    unittest.main()
