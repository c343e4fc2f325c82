"""The guide to Docker Compose, on an image of this build."""

import json
import os
import shutil
import subprocess
import zipfile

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
        output = follow("guides/compose.md", tmp_path, **variables)
        assert "16 trials in" in output and output.count(" epoch 20/20 ") >= 16 and " failed" not in output
    finally:
        subprocess.run(
            ["docker", "compose", "down", "-v", "--rmi", "all"], cwd=project, env=os.environ | variables
        )


NVIDIA_SMI = "#!/bin/sh\nprintf 'GPU 0: Tesla T4 (UUID: GPU-a)\\nGPU 1: Tesla T4 (UUID: GPU-b)\\n'\n"
TRAIN = """
import os, time, framework
print("gpu", os.environ["CUDA_VISIBLE_DEVICES"], os.environ["LD_LIBRARY_PATH"], flush=True)
time.sleep(3)
print("loss:", framework.LOSS)
"""
STUDY = """
model.command = "python3 train.py {x}"
search = { sampler = "grid", space.x = [1, 2] }
objective.metric = "loss"
resources.gpus = 1
"""


def test_a_gpu_server_runs_a_script_with_the_user_s_base_and_requirements(tmp_path):
    name = f"wallaby-server-{os.getpid()}"
    for folder in ("docker", "examples"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("runs"))
    for file in [ROOT / "Dockerfile", *ROOT.glob("docker-compose*.yml")]:
        shutil.copy(file, tmp_path)
    variables = {"COMPOSE_PROJECT_NAME": name, "WALLABY_PORTS": "0", "WALLABY_WEB_PORTS": "0"}

    def shell(line, check=True):
        options = {"cwd": tmp_path, "env": os.environ | variables, "stdout": subprocess.PIPE, "text": True}
        return subprocess.run(["bash", "-ec", line], check=check, **options).stdout

    extra = tmp_path / "extra"
    (extra / "usr/bin").mkdir(parents=True)
    (extra / "usr/bin/nvidia-smi").write_text(NVIDIA_SMI)
    (extra / "usr/bin/nvidia-smi").chmod(0o755)
    wheel_name = "framework-1-py3-none-any.whl"
    with zipfile.ZipFile(extra / "usr" / wheel_name, "w") as wheel:
        wheel.writestr("framework.py", "LOSS = 0.25")
        wheel.writestr("framework-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: framework\nVersion: 1")
        wheel.writestr("framework-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true")
        wheel.writestr("framework-1.dist-info/RECORD", "")
    (tmp_path / "requirements.txt").write_text("--no-index\n--find-links /usr\nframework>=1  # the user's\n")
    (tmp_path / "examples/own").mkdir()
    (tmp_path / "examples/own/train.py").write_text(TRAIN)
    (tmp_path / "examples/own/own.toml").write_text(STUDY)
    # This engine has no GPUs to reserve.
    (tmp_path / "none.yml").write_text(f"services:\n  node:\n    image: {name}\n    deploy: !reset null\n")
    try:
        shell(
            f'tar -c -C "$WALLABY_TEST_ROOTFS" . -C {extra} usr/bin/nvidia-smi usr/{wheel_name} | '
            f"docker import -c 'ENV LD_LIBRARY_PATH=/opt/own' -c 'ENV PATH=/usr/local/bin:/usr/bin' - {name}-base"
        )
        flags = f'--python --gpus --base {name}-base --requirements requirements.txt --binary "$WALLABY_PROGRAM"'
        shell(f"docker/build {flags} --tag {name}")
        files = "docker-compose.yml:docker-compose.python.yml:docker-compose.python-gpu.yml"
        (tmp_path / ".env").write_text(f"COMPOSE_FILE={files}\n")
        service = json.loads(shell("docker compose config --format json"))["services"]["node"]
        assert service["deploy"]["resources"]["reservations"]["devices"][0]["capabilities"] == ["gpu"]
        shell("sed -i 's/$/:none.yml/' .env; docker compose up -d --wait")
        wallaby = "docker compose exec -T node wallaby"
        shell(f"{wallaby} submit examples/own/own.toml; {wallaby} wait own")
        assert [it["loss"] for it in json.loads(shell(f"{wallaby} trials own --json"))] == [0.25, 0.25]
        logs = shell(f"{wallaby} logs own 0; {wallaby} logs own 1")
        seen = [line.split()[1:] for line in logs.splitlines() if line.startswith("gpu ")]
        assert len({gpu for gpu, _ in seen}) == 2 and all(path.startswith("/opt/own:") for _, path in seen)
    finally:
        shell(f"docker compose down -v; docker rmi -f {name} {name}-base", check=False)
