"""The checkpoint of a function that hops: its folder, in the layout of any function's checkpoint."""

import json
import os
import pathlib
import shutil
from typing import Any, Optional

from .._models import checkpoint

_PROGRAM, _OWN = "wallaby program 1", "wallaby hop 1"

# A file's time is the number of its save after this second, so that the newest one stays the newest.
_FIRST_SECOND = 1_000_000_000


class SavedFolder:
    def __init__(self, path: pathlib.Path):
        self._path, self._saves = path, 0

    def files(self) -> dict[str, pathlib.Path]:
        walk = os.walk(self._path, followlinks=True)
        found = sorted(pathlib.Path(parent, name) for parent, _, names in walk for name in names)
        return {it.relative_to(self._path).as_posix(): it for it in found if it.is_file()}

    def note_save(self) -> None:
        self._saves += 1
        second = _FIRST_SECOND + self._saves
        for file in self.files().values():
            # A link may lead to a file that is not ours to touch.
            if file.resolve().is_relative_to(self._path.resolve()) and file.stat().st_mtime > second:
                os.utime(file, (second, second))

    def write(self, target: str, header: dict[str, Any], generators: Any) -> None:
        self.note_save()
        files, now = self.files(), _FIRST_SECOND + self._saves
        times = {name: min(int(it.stat().st_mtime), now) for name, it in files.items()}
        own = {"saves": self._saves, "times": times, "generators": generators}
        sizes = {name: it.stat().st_size for name, it in files.items()}
        with open(target, "wb") as output:
            output.write(checkpoint.header(sizes, {_PROGRAM: json.dumps(header), _OWN: json.dumps(own)}))
            for name, file in files.items():
                start = output.tell()
                with open(file, "rb") as content:
                    shutil.copyfileobj(content, output)
                if output.tell() - start != sizes[name]:
                    raise RuntimeError(f"{name} changed while it was stored: save must return once it is written")

    def restore(self, source: Optional[str]) -> tuple[dict[str, Any], Any]:
        """Returns the header and the generators that `write` was given."""
        for entry in self._path.iterdir():
            (shutil.rmtree if entry.is_dir() and not entry.is_symlink() else os.remove)(entry)
        if not source:
            return {}, {}
        contents, metadata = checkpoint.tensors(source)
        own = json.loads(metadata[_OWN])
        self._saves = own["saves"]
        for name, content in contents.items():
            file = self._path / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content.data)
            for path in (file, *list(file.parents)[: name.count("/")]):
                os.utime(path, (own["times"][name],) * 2)
        return json.loads(metadata[_PROGRAM]), own["generators"]
