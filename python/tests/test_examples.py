"""The manual's complete Python examples run as they are."""

import pathlib
import re
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).parents[2]


def block(page, marker):
    blocks = re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    (found,) = (text for text in blocks if marker in text)
    return found


@pytest.mark.parametrize(
    "page, markers",
    [
        ("README.md", ["wallaby.run"]),
        ("docs/python.md", ["class Digits", "load_digits"]),
        ("docs/migration.md", ["wallaby.report"]),
        ("docs/migration.md", ["wallaby.folder"]),
    ],
)
def test_example_runs(page, markers, tmp_path):
    script = tmp_path / "script.py"
    script.write_text("\n".join(block(page, marker) for marker in markers))
    done = subprocess.run([sys.executable, script], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert any((tmp_path / "runs").iterdir())
