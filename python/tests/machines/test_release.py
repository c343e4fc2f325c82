"""The GPU images that `.ci/release build` has left in the folder WALLABY_RELEASE."""

import json
import os
import pathlib
import shutil
import subprocess
import time

import pytest
from manual import ROOT

STUDY = """
data = { path = "table.csv", target = "y", partitions = 4 }
model = { family = "mlp", hidden = [8] }
search = { sampler = "grid", space.learning_rate = [0.001, 0.003, 0.01, 0.03] }
budget.epochs = 20
"""
# This engine has no GPU to pass on, and Mesa's software driver stands in for one.
SOFTWARE = """
services:
  node:
    devices: !reset []
    environment:
      WALLABY_SOFTWARE_CARDS: "1"
      WALLABY_NODE_GPU_LOCKS: !reset null
"""


def load(backend):
    (archive,) = pathlib.Path(os.environ["WALLABY_RELEASE"]).glob(f"*-image-{backend}.tar.gz")
    return subprocess.check_output(["docker", "load", "-q", "-i", archive], text=True).split()[-1]


def objectives(text):
    return {it["trial"]: it["objective"] for it in json.loads(text)}


@pytest.fixture
def examples(tmp_path):
    folder = tmp_path / "examples"
    folder.mkdir()
    rows = (f"{i % 17},{'abc'[i % 3]},{i % 17 + i * 37 % 101 / 50}\n" for i in range(600))
    (folder / "table.csv").write_text("a,b,y\n" + "".join(rows))
    (folder / "table.toml").write_text(STUDY)
    return folder


def test_the_vulkan_image_trains_under_compose_and_a_kill_changes_no_result(tmp_path, examples):
    for name in ("docker-compose.yml", "docker-compose.vulkan.yml"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / "software.yml").write_text(SOFTWARE)
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/cluster.secret").write_text(os.urandom(32).hex())
    variables = {
        "COMPOSE_PROJECT_NAME": f"wallaby-vulkan-{os.getpid()}",
        "COMPOSE_FILE": "docker-compose.yml:docker-compose.vulkan.yml:software.yml",
        "WALLABY_IMAGE": load("vulkan"),
        "WALLABY_PORTS": "0",
        "WALLABY_WEB_PORTS": "0",
    }

    def shell(line):
        return subprocess.check_output(["bash", "-ec", line], cwd=tmp_path, env=os.environ | variables, text=True)

    wallaby = "docker compose exec -T --index 1 node wallaby"
    submit = f"{wallaby} submit examples/table.toml --set run.device=wgpu --set study.name="
    try:
        shell("docker compose up -d --wait")
        shell(f"{submit}calm; {wallaby} wait calm")
        shell(f"{submit}killed")
        while not any(objectives(shell(f"{wallaby} trials killed --json")).values()):
            time.sleep(0.1)
        shell("docker kill $COMPOSE_PROJECT_NAME-node-4")
        assert json.loads(shell(f"{wallaby} status killed --json"))["phase"] == "running"
        shell(f"{wallaby} wait killed")
        calm, killed = (objectives(shell(f"{wallaby} trials {name} --json")) for name in ("calm", "killed"))
        assert len(calm) == 4 and all(calm.values()) and killed == calm
    finally:
        shell("docker compose down -v")


def test_the_cuda_image_compiles_its_kernels_for_a_driver_from_the_host(tmp_path):
    driver = tmp_path / "driver"
    driver.mkdir()
    source = ROOT / "tests/gpu/driver.c"
    # NVRTC would call private functions of a `libcuda.so.1`, which the stand-in lacks.
    subprocess.run(["cc", "-shared", "-fPIC", "-o", driver / "libcuda.so", source], check=True)
    driver.chmod(0o777)
    docker = ["docker", "run", "--rm", "--network", "none", "-v", f"{driver}:/usr/local/nvidia/lib64"]
    docker += ["-e", "STAND_IN_FOLDER=/usr/local/nvidia/lib64", load("cuda")]
    steps = subprocess.check_output([*docker, "bench", "train", "--launches", "--json", "--device", "cuda"])
    assert {step["model"] for step in json.loads(steps) if step["launches"]} >= {"mlp", "resnet", "lstm"}
    assert len(list(driver.glob("*.ptx"))) > 30
    assert "invalid" not in (driver / "calls").read_text().split()
