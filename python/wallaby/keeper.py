"""Runs one `wallaby node` for a cluster manager: `python -m wallaby.keeper`.

Its settings are a line of JSON on standard input, so that the secret is in no command line. The node ends when
that input closes, however the launcher has ended, and its scratch folder goes with it.
"""

import contextlib
import ctypes
import fcntl
import json
import os
import pathlib
import select
import signal
import socket
import subprocess
import sys
import time
from typing import Any, Optional

from ._host.scratch import ScratchFolder
from .process import StudyFailed, program

#: Settings are the keys of `[cluster]` and `[node]`, with `secret`, `host` and `gpus`.
Settings = dict[str, Any]

_OF_CLUSTER = ("seeds", "voters", "replicas")

# User code gets its default grace period.
_STOP_SECONDS = 12

_PR_SET_PDEATHSIG = 1

_SIOCGIFADDR = 0x8915

# What a node prints after SIGTERM.
_HANDS_OVER, _WAITS = "hands over", "waits for the saves"

_PREFIX = "wallaby-node-"


def command() -> list[str]:
    """The command that starts a keeper."""
    return [sys.executable, "-m", __spec__.name]


def start(arguments: list[str], settings: Settings) -> "subprocess.Popen[str]":
    """Starts a keeper, or a command that leads to one. Ctrl-C does not reach it."""
    environment = dict(os.environ)
    # An engine may have put the package on this process's path alone.
    root = str(pathlib.Path(__file__).parents[1])
    if not root.endswith("-packages"):
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [root, environment.get("PYTHONPATH")]))
    pipe = subprocess.PIPE
    process = subprocess.Popen(
        arguments, stdin=pipe, stderr=pipe, text=True, env=environment, start_new_session=True
    )
    assert process.stdin
    with contextlib.suppress(BrokenPipeError):
        process.stdin.write(json.dumps(settings) + "\n")
        process.stdin.flush()
    return process


def wait(process: "subprocess.Popen[str]") -> str:
    """Waits for a keeper, and returns the last lines that it has printed."""
    assert process.stdin and process.stderr
    try:
        lines = [line for line in process.stderr if line.strip()]
        process.wait()
    finally:
        process.stderr.close()
        with contextlib.suppress(OSError):
            process.stdin.close()
    return "".join(lines[-5:]).strip() or f"exit code {process.returncode}"


def serve(settings: Settings) -> str:
    """Runs a node on this host until it ends."""
    # An engine kills its worker's children outright, and the keeper must outlive that to clean up.
    return wait(start(["sh", "-c", '"$@"; exit $?', "sh", *command()], settings))


def free_port() -> int:
    """A port that is free for both TCP and UDP."""
    while True:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, contextlib.suppress(OSError):
            tcp.bind(("", 0))
            udp.bind(tcp.getsockname())
            return int(tcp.getsockname()[1])


def address_towards(seed: str) -> str:
    """The address of this host on its route to `host:port`."""
    host, _, port = seed.rpartition(":")
    with socket.socket(type=socket.SOCK_DGRAM) as route:
        # This sends nothing.
        route.connect((host, int(port)))
        return str(route.getsockname()[0])


def address_of(interface: str) -> str:
    """The IPv4 address of one of this host's network interfaces."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        try:
            return socket.inet_ntoa(fcntl.ioctl(probe, _SIOCGIFADDR, interface.encode().ljust(256, b"\0"))[20:24])
        except OSError:
            names = ", ".join(name for _, name in socket.if_nameindex())
            raise StudyFailed(f"--interface {interface}: has no IPv4 address, expected one of {names}") from None


def _slurm_resources() -> Settings:
    """What Slurm has granted this step on this host."""
    cpus = int(os.environ.get("SLURM_CPUS_ON_NODE", 1))
    per_cpu = int(os.environ.get("SLURM_MEM_PER_CPU", 0))
    megabytes = int(os.environ.get("SLURM_MEM_PER_NODE", 0)) or cpus * per_cpu
    has_gpus = any(os.environ.get(f"SLURM_{name}") for name in ("GPUS_ON_NODE", "STEP_GPUS", "JOB_GPUS"))
    visible = os.environ.get("CUDA_VISIBLE_DEVICES") or os.environ.get("ROCR_VISIBLE_DEVICES") or ""
    return {"cpus": cpus, "memory": megabytes << 20, "gpus": len(visible.split(",")) if has_gpus else 0}


def _configure(settings: Settings, scratch: pathlib.Path) -> tuple[pathlib.Path, dict[str, str]]:
    """Writes the node's files; returns its configuration and its environment."""
    if settings.pop("slurm", False):
        settings.update(_slurm_resources())
    if interface := settings.pop("interface", None):
        settings["host"] = address_of(interface)
    host = settings.pop("host", None) or address_towards(settings["seeds"][0])
    port, gpus = settings.pop("port", None) or free_port(), settings.pop("gpus", 0)
    (scratch / "secret").touch(0o600)
    (scratch / "secret").write_text(settings.pop("secret"))
    cluster = {"secret_file": "secret", **{key: settings.pop(key) for key in _OF_CLUSTER}}
    # A name may resolve to a loopback address on its own host.
    listen = host if host.replace(".", "").isdigit() else "0.0.0.0"
    node = {"data": "data", "listen": f"{listen}:{port}", "advertise": f"{host}:{port}", **settings}
    if node.get("slots") != 0:
        # It is the user's own allocation, so their code runs as it would without Wallaby.
        node.update(python=sys.executable, user=os.geteuid(), env=["*"], device="auto" if gpus else "cpu")
    # User code needs some of it too.
    memory: Optional[int] = node.pop("memory", None)
    node.update({"memory": memory * 3 // 4} if memory else {})
    lines = [
        line
        for name, keys in (("cluster", cluster), ("node", node))
        for line in (f"[{name}]", *(f"{key} = {json.dumps(it, ensure_ascii=False)}" for key, it in keys.items()))
    ]
    (scratch / "node.toml").write_text("\n".join(lines) + "\n", encoding="utf-8")
    # Each trial gets its share of the threads from the node, and its ranks meet on the node's own host.
    dropped = ("WALLABY_CLUSTER", "WALLABY_NODE_", "OMP_NUM_THREADS", "MASTER_ADDR")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(dropped)}
    environment.update({} if gpus else {"CUDA_VISIBLE_DEVICES": ""}, TMPDIR=str(scratch))
    return scratch / "node.toml", environment


def _die_with_parent() -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def _keep(node: "subprocess.Popen[bytes]", log: pathlib.Path) -> None:
    """Returns when the node has ended, which it must once standard input closes or has more, or on SIGTERM."""
    signalled: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _: signalled.append(number))
    while node.poll() is None and not signalled:
        if select.select([0], [], [], 0.1)[0]:
            break
    if signalled:
        _await_saves(node, log)
    # The second one skips the handover: there is nobody to hand over to.
    for _ in range(2):
        node.terminate()
        time.sleep(0.05)
    try:
        node.wait(_STOP_SECONDS)
    except subprocess.TimeoutExpired:
        node.kill()
        node.wait()


def _await_saves(node: "subprocess.Popen[bytes]", log: pathlib.Path) -> None:
    """After SIGTERM, the node sends what its trials save to the coordinator.

    By default Slurm signals only this process. It may signal the node too, which would take a second
    SIGTERM for an order to exit at once.
    """

    def says(*markers: str, seconds: float) -> bool:
        deadline = time.monotonic() + seconds
        while not any(marker in log.read_text(errors="replace") for marker in markers):
            if node.poll() is not None or time.monotonic() > deadline:
                return False
            time.sleep(0.02)
        return True

    if not says(_HANDS_OVER, _WAITS, seconds=1):
        node.terminate()
        says(_HANDS_OVER, _WAITS, seconds=_STOP_SECONDS)
    if says(_WAITS, seconds=0.5):
        node.wait()


def main() -> int:
    settings = json.loads(sys.stdin.readline())
    log = settings.pop("log", None)
    with ScratchFolder(settings.pop("scratch", None), _PREFIX) as folder:
        config, environment = _configure(settings, pathlib.Path(folder))
        with open(log or os.path.join(folder, "log"), "w+", errors="replace") as output:
            arguments = [program(), "node", "--config", str(config)]
            options: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            node = subprocess.Popen(arguments, env=environment, preexec_fn=_die_with_parent, **options)
            _keep(node, pathlib.Path(output.name))
            output.seek(0)
            with contextlib.suppress(OSError):
                os.write(2, "".join(output.readlines()[-5:]).encode())
    return node.returncode


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, StudyFailed) as error:
        sys.exit(f"{socket.gethostname()}: {error}")
