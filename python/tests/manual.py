"""Follows a tutorial or guide as its reader does.

A block after "as `NAME`:" is saved under that name. Other Python blocks make one script, and shell blocks run in
one shell. A block after a comment is left out.
"""

import os
import pathlib
import re
import shlex
import subprocess
import sys

ROOT = pathlib.Path(__file__).parents[2]
BLOCK = re.compile(r"(?:as `([\w.]+)`:\n\n|(-->)\n)?^```(\w+)\n(.*?)^```", re.M | re.S)


def follow(page, folder, **variables):
    """The output of the page's examples."""
    steps, cells = [], []
    for name, is_left_out, language, text in BLOCK.findall((ROOT / "docs" / page).read_text()):
        if name:
            steps.append(f"printf %s {shlex.quote(text)} >{name}")
        elif language in ("sh", "python") and not is_left_out:
            (steps if language == "sh" else cells).append(text)
    project = folder / "project"
    project.mkdir(exist_ok=True)
    (project / "examples").symlink_to(ROOT / "examples")
    if cells:
        (project / "cells.py").write_text("\n".join(cells))
        steps.append("python3 cells.py")
    stop_nodes = """trap '[ $? = 0 ] || [ -z "$WALLABY_CLUSTER" ] || wallaby dev stop' EXIT"""
    programs = [sys.executable, os.environ.get("WALLABY_PROGRAM", sys.executable)]
    path = os.pathsep.join([*map(os.path.dirname, programs), os.environ["PATH"]])
    done = subprocess.run(
        ["bash", "-ec", "\n".join([stop_nodes, *steps])],
        cwd=project,
        env={**os.environ, "PATH": path, "WALLABY_CLUSTER": "", **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    print(done.stdout)
    assert done.returncode == 0, done.stdout
    return " ".join(done.stdout.split())
