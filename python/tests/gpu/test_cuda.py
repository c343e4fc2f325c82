"""The CUDA build against a stand-in driver, with NVIDIA's real NVRTC and ptxas. `.ci/full gpu` runs this.

Kernels are executed only under `tests/gpu/computing`. Without it they are compiled, and their launches checked.
"""

import json
import os
import pathlib
import random
import re
import socket
import struct
import subprocess
import sys
import sysconfig

import pytest

ROOT = pathlib.Path(__file__).parents[3]
TOOLKIT = pathlib.Path(sysconfig.get_path("purelib"), "nvidia", "cu13")
LAUNCHES_MAX = {"mlp": 35, "cnn": 60, "transformer": 140, "resnet": 200, "gru": 400, "lstm": 400}

# The kernels that `bench train` does not reach.
TABLE = """
[data]
path = "table.csv"
target = "y"
partitions = 1
[model]
hidden = [8]
average = 0.9
[search]
sampler = "grid"
[budget]
epochs = 1
[run]
device = "cuda"
"""
VARIANTS = [
    ["search.space.activation=['leaky_relu','elu','gelu','silu','tanh','sigmoid']"],
    ["search.space.optimizer=['sgd','rmsprop','lion']", "data.target='label'", "model.class_weights='balanced'"],
]


class StandIn:
    def __init__(self, folder, driver):
        self.folder, self.wrapper = folder, []
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "CUDA_PATH": str(TOOLKIT),
            "LD_LIBRARY_PATH": f"{driver}:{TOOLKIT / 'lib'}",
            "STAND_IN_FOLDER": str(folder),
            # Hides the software Vulkan driver.
            "VK_ICD_FILENAMES": str(folder / "none.json"),
        }
        rows = (f"{i % 17},{'abc'[i % 3]},{'xy'[i % 5 < 2]},{i * 37 % 101 / 7}\n" for i in range(600))
        (folder / "table.csv").write_text("a,b,label,y\n" + "".join(rows))
        (folder / "study.toml").write_text(TABLE)

    def start(self, *arguments):
        command = [*self.wrapper, os.environ["WALLABY_PROGRAM"], *arguments]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, cwd=self.folder, env=self.environment, text=True, **pipes)

    def wallaby(self, *arguments, code=0):
        with self.start(*arguments) as process:
            output = process.stdout.read()
        assert process.returncode == code and "panicked at" not in output, output
        return output

    def run(self, *settings, study="study.toml", code=0):
        output = self.wallaby("run", study, "--new", *(f"--set={setting}" for setting in settings), code=code)
        assert code or "failed" not in output, output
        return output

    def take_calls(self):
        calls = [line.split() for line in (self.folder / "calls").read_text().splitlines()]
        (self.folder / "calls").write_text("")
        return calls


@pytest.fixture(scope="session")
def driver(tmp_path_factory):
    folder = tmp_path_factory.mktemp("driver")
    subprocess.run(
        ["cc", "-shared", "-fPIC", "-o", folder / "libcuda.so", ROOT / "tests/gpu/driver.c"], check=True
    )
    return folder


@pytest.fixture
def gpu(tmp_path, driver):
    return StandIn(tmp_path, driver)


@pytest.mark.parametrize("capability", ["75", "86", "90"])
def test_every_kernel_compiles_and_launches(gpu, capability):
    gpu.environment["STAND_IN_CAPABILITY"] = capability
    steps = json.loads(gpu.wallaby("bench", "train", "--launches", "--json", "--device", "cuda"))
    for step in steps:
        assert step["blocking_reads"] == 0 and step["longest_loop"] <= 1024, step
    plain = {step["model"]: step["launches"] for step in steps if not step["augmented"]}
    assert all(plain[model] <= limit for model, limit in LAUNCHES_MAX.items()), plain
    # The built-in networks keep full single precision, unlike burn's own product in the canary.
    assert not any("tf32" in module.read_text() for module in gpu.folder.glob("*.ptx"))

    for settings in VARIANTS:
        gpu.run(*settings)
    images = gpu.folder / "mnist"
    images.mkdir()
    (images / "train-images-idx3-ubyte").write_bytes(
        struct.pack(">4I", 0x803, 200, 4, 4) + random.Random(1).randbytes(3200)
    )
    (images / "train-labels-idx1-ubyte").write_bytes(struct.pack(">2I", 0x801, 200) + bytes([0, 1] * 100))
    (gpu.folder / "images.toml").write_text(TABLE.replace('"table.csv"\ntarget = "y"', '"mnist"'))
    gpu.run("model.family='cnn'", "model.batch_norm=true", "search.space.pooling=['mean']", study="images.toml")

    assert [call for call in gpu.take_calls() if call[0] == "invalid"] == []
    modules = {module.read_text(): module for module in gpu.folder.glob("*.ptx")}
    assert len(modules) > 50
    architecture = "sm_90a" if capability == "90" else f"sm_{capability}"
    for ptx, module in modules.items():
        assert not re.search(r"\b(atom|red)\.[\w.]*f(16|32|64)", ptx), f"{module} adds floats atomically"
        subprocess.run([TOOLKIT / "bin/ptxas", "-arch", architecture, "-o", os.devnull, module], check=True)


def test_a_study_computes_the_losses_of_the_cpu_and_repeats_on_shared_slots(gpu):
    gpu.wrapper, gpu.environment["STAND_IN_MIB"] = [ROOT / "tests/gpu/computing"], "256"

    def losses(name, setting):
        space = "search.space.batch_size=[7,20,100]"
        gpu.wallaby("run", "study.toml", "--run", name, "--set", setting, "--set", space)
        return {it["trial"]: it["objective"] for it in json.loads(gpu.wallaby("trials", name, "--json"))}

    alone = losses("alone", "run.slots=1")
    assert alone == losses("shared", "run.slots=3") == pytest.approx(losses("cpu", "run.device=cpu"), rel=1e-5)


def test_models_that_do_not_fit_together_take_turns(gpu):
    gpu.environment["STAND_IN_MIB"] = "128"
    gpu.run("model.hidden=[1000,1000,1000,1000]", "search.space.batch_size=[61,62,63,64]", "run.slots=4")
    assert [call for call in gpu.take_calls() if call[0] == "refuse"] == []


def test_more_steps_need_no_more_reads(gpu):
    def count(batch_size):
        gpu.run(f"search.space.batch_size=[{batch_size}]", "model.dropout=0.1", "model.clip=1")
        kinds = [call[0] for call in gpu.take_calls()]
        return kinds.count("launch"), kinds.count("read"), kinds.count("wait")

    few, many = count(256), count(16)
    assert many[0] > few[0] + 500 and many[1] == few[1]
    # After every 64 copies, CubeCL waits for the 64 before them, to free their host memory.
    assert many[2] <= few[2] + 3


@pytest.mark.parametrize("mebibytes, is_cached", [(1024, True), (128, False)])
def test_rows_are_cached_only_if_they_fit(gpu, mebibytes, is_cached):
    gpu.environment["STAND_IN_MIB"] = str(mebibytes)
    # 38 MiB of rows.
    gpu.wallaby("bench", "train", "--device", "cuda", "--model", "mlp", "--slots", "1", "--seconds", "1")
    batch_bytes = 128 * 784 * 4
    assert (["upload", str(batch_bytes)] not in gpu.take_calls()) == is_cached


def test_a_trial_that_runs_out_of_memory_fails_alone(gpu):
    gpu.environment["STAND_IN_MIB"] = "32"
    (gpu.folder / "study.toml").write_text(TABLE.replace("hidden = [8]\n", ""))
    grid = "search.space.hidden=[[1000,1000,1000,1000],[2],[3]]"
    output = gpu.wallaby("run", "study.toml", "--run", "run", "--set", grid)
    assert "out of GPU memory" in output and "trial 1: " not in output, output
    trials = json.loads(gpu.wallaby("trials", "run", "--json"))
    assert {trial["trial"]: trial["end"] for trial in trials} == {0: "failed", 1: "completed", 2: "completed"}


def test_a_study_from_a_gpu_predicts_without_one(gpu):
    gpu.wallaby("run", "study.toml", "--run", "run", "--set", "search.space.batch_size=[64]")
    gpu.environment["STAND_IN_GPUS"] = "0"
    assert "computing on the CPU" in gpu.wallaby("predict", "run", "--data", "table.csv", "--out", "out.csv")
    assert len((gpu.folder / "out.csv").read_text().splitlines()) == 601


def test_check_fails_on_a_gpu_that_computes_nothing(gpu):
    output = gpu.wallaby("bench", "train", "--check", "--model", "small", "--seconds", "1", code=10)
    assert "Stand-in GPU through cuda" in output and "**too large**" in output and "Failed: small." in output


def test_auto_leaves_a_gpu_that_computes_other_values(gpu):
    space = "search.space.batch_size=[64]"
    gpu.wallaby("run", "study.toml", "--run", "cpu", "--set", "run.device=cpu", "--set", space)
    for name in ("first", "second"):
        output = gpu.wallaby("run", "study.toml", "--run", name, "--set", "run.device=auto", "--set", space)
        assert output.count("train on the CPU, since Stand-in GPU fails its check") == 1, output
        assert gpu.wallaby("hashes", name) == gpu.wallaby("hashes", "cpu")


def test_the_product_s_loop_divides_nothing(gpu):
    command = [sys.executable, ROOT / "benches/gpu_instructions.py", os.environ["WALLABY_PROGRAM"], TOOLKIT]
    assert subprocess.check_output(command, text=True).count(" 0 to 0 begin a division") == 3


@pytest.mark.parametrize(
    "change, reason",
    [
        (lambda variables: variables["LD_LIBRARY_PATH"].split(":")[0], "NVRTC (libnvrtc.so)"),
        ({"CUDA_PATH": "/missing"}, "header /missing/include/cuda_runtime.h is missing"),
        ({"STAND_IN_VERSION": "12040"}, "driver supports CUDA 12.4, but NVRTC is from 13.0"),
    ],
)
def test_a_broken_installation_is_explained(gpu, change, reason):
    gpu.environment.update({"LD_LIBRARY_PATH": change(gpu.environment)} if callable(change) else change)
    gpu.environment["CUDA_VISIBLE_DEVICES"] = "0"
    assert reason in gpu.wallaby("devices")
    assert reason in gpu.run(code=5)
    fallback = gpu.run("run.device=auto", "search.space.batch_size=[64]")
    assert "built-in models train on the CPU" in fallback and reason in fallback


def test_the_nodes_of_a_host_take_different_gpus(gpu):
    gpu.environment["STAND_IN_GPUS"] = "2"
    (gpu.folder / "secret").touch(0o600)
    (gpu.folder / "secret").write_text("5a" * 32)
    nodes, used = [], []
    try:
        for number in range(3):
            with socket.create_server(("127.0.0.1", 0)) as free:
                address = f"127.0.0.1:{free.getsockname()[1]}"
            flags = {"seeds": address, "secret-file": "secret", "listen": address, "data": f"node{number}"}
            flags.update({"device": "cuda", "gpu-locks": "locks", "voters": "1"})
            nodes.append(gpu.start("node", *(f"--{flag}={value}" for flag, value in flags.items())))
            assert any("takes part" in line for line in nodes[-1].stdout)
            # Its last launch is that of the canary.
            used.append([call for call in gpu.take_calls() if call[0] == "launch"][-1][-1])
    finally:
        for node in nodes:
            with node:
                node.kill()
    assert used == ["0", "1", "0"]
