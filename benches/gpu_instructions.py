"""Counts the machine instructions in the loop of the GPU's matrix product, for one tile of 16 terms.

    python3 benches/gpu_instructions.py WALLABY TOOLKIT

WALLABY is a build with `cuda`, and needs no GPU. TOOLKIT is the folder with NVRTC, `ptxas` and `nvdisasm`.
"""

import argparse
import os
import pathlib
import re
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).parents[1]
TERMS_PER_THREAD = 16 * 16


def kernels(wallaby: str, toolkit: pathlib.Path, model: str, folder: pathlib.Path) -> list[pathlib.Path]:
    """The PTX of the products in a training step."""
    source = ROOT / "tests/gpu/driver.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", folder / "libcuda.so", source], check=True)
    variables = {"CUDA_PATH": toolkit, "LD_LIBRARY_PATH": f"{folder}:{toolkit}/lib", "STAND_IN_CAPABILITY": 86}
    variables |= {"STAND_IN_FOLDER": folder, "HOME": folder}
    command = [wallaby, "bench", "train", "--launches", "--device", "cuda", "--model", model]
    environment = os.environ | {name: str(value) for name, value in variables.items()}
    subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)
    return [it for it in folder.glob("*.ptx") if ".entry multiply" in it.read_text()]


def executed(ptx: pathlib.Path, toolkit: pathlib.Path) -> list[str]:
    """One pass through the loop that has the barriers. The loop over a tile's terms counts once per turn."""
    cubin = ptx.with_suffix(".cubin")
    subprocess.run([toolkit / "bin/ptxas", "-arch", "sm_86", "-o", cubin, ptx], check=True)
    listing = subprocess.check_output([toolkit / "bin/nvdisasm", "-c", cubin], text=True)
    code: list[str] = []
    labels, loops = {}, []
    for label, instruction in re.findall(r"^(\.L_\w+):|^\s+/\*\w+\*/\s+(.*?) *;", listing, re.M):
        if label:
            labels[label] = len(code)
            continue
        code.append(instruction)
        if (target := re.search(r"BRA `\((\.L_\w+)\)", instruction)) and target[1] in labels:
            loops.append(code[labels[target[1]] :])
    outer = max((it for it in loops if any("BAR." in line for line in it)), key=len)
    products = sum("FFMA" in line for line in outer)
    inner = min((it for it in loops if any("FFMA" in line for line in it)), key=len)
    return outer + inner * (TERMS_PER_THREAD // products - 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby")
    parser.add_argument("toolkit", type=pathlib.Path)
    given = parser.parse_args()
    for model in ("mlp", "resnet", "transformer"):
        with tempfile.TemporaryDirectory() as folder:
            found = kernels(given.wallaby, given.toolkit, model, pathlib.Path(folder))
            loops = [executed(it, given.toolkit) for it in found]
        sizes = sorted(map(len, loops))
        # A division by a variable multiplies by its reciprocal, and keeps the upper half.
        upper = sorted(sum(bool(re.search(r"IMAD\.HI|MUFU\.RCP", it)) for it in loop) for loop in loops)
        print(
            f"{model}: {len(loops)} kernels with {sizes[0]} to {sizes[-1]} instructions, of which "
            f"{TERMS_PER_THREAD} multiply values and {upper[0]} to {upper[-1]} begin a division"
        )


if __name__ == "__main__":
    main()
