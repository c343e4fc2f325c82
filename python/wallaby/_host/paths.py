"""Tells URLs from local paths, by the rule of `crates/util/src/local_path.rs`."""

import os
import pathlib
import re
from typing import Union

_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.:-]+:/")


def local_path(argument: str, value: Union[str, os.PathLike[str]]) -> pathlib.Path:
    """The value of an argument as a path. The file system would take `s3://bucket` for a folder named `s3:`."""
    text = os.fspath(value)
    if _URL.match(text):
        raise ValueError(
            f"{argument} is {text!r}, expected a local path, not a URL: use a disk or a mounted file system, "
            "or give a local path of this name as an absolute one"
        )
    path = pathlib.Path(text)
    # `pathlib` drops the `./` that tells `./s3:/bucket` from a URL.
    return path.absolute() if _URL.match(f"{path}/") else path
