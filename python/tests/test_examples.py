"""Runs the examples of the documentation, each in a process and a folder of its own, as a notebook would not."""

import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

DOCS = pathlib.Path(__file__).parents[2] / "docs"


class Examples(unittest.TestCase):
    def test_what_stands_beside_other_tools_runs(self):
        blocks = re.findall(r"```python\n(.*?)```", (DOCS / "migration.md").read_text(), re.DOTALL)
        ours = [block for block in blocks if "import wallaby" in block]
        self.assertEqual(len(ours), 4)
        for block in ours:
            title = next(line for line in block.splitlines() if "wallaby." in line)
            with self.subTest(title):
                with tempfile.TemporaryDirectory() as folder:
                    script = pathlib.Path(folder, "script.py")
                    script.write_text(block)
                    done = subprocess.run([sys.executable, script], cwd=folder, capture_output=True, text=True)
                    self.assertEqual(done.returncode, 0, done.stderr)


if __name__ == "__main__":
    unittest.main()
