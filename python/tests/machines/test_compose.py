"""The guide to Docker Compose, on an image of this build."""

import os
import shutil
import subprocess

from manual import ROOT, follow


def test_the_guide(tmp_path):
    name = f"wallaby-guide-{os.getpid()}"
    variables = {
        "COMPOSE_PROJECT_NAME": name,
        "WALLABY_IMAGE": name,
        "WALLABY_PORTS": "0",
        "WALLABY_WEB_PORTS": "0",
        "WALLABY_SECRET_FILE": str(tmp_path / "secrets/cluster.secret"),
    }
    project = tmp_path / "project"
    (project / "docker").mkdir(parents=True)
    shutil.copy(ROOT / "docker-compose.yml", project)
    # Without --binary, the script would ask a registry.
    build = project / "docker/build"
    build.write_text(f'#!/bin/sh\nexec "{ROOT}/docker/build" --binary "$WALLABY_PROGRAM" --tag {name}\n')
    build.chmod(0o755)
    try:
        assert follow("guides/compose.md", tmp_path, **variables).count(" completed ") >= 16
    finally:
        subprocess.run(
            ["docker", "compose", "down", "-v", "--rmi", "all"], cwd=project, env=os.environ | variables
        )
