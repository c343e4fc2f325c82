"""Notes which files in a trial's view are downloads, and lets trials that start together download a file once."""

from __future__ import annotations

import os
import sys

from .imports import after_import
from .view import absolute, audit, view_root

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import FrameType
    from typing import Any, Callable

# The standard library's functions that write a member of an archive.
_UNPACKERS = ("_extract_member", "_unpack_zipfile")


def install() -> None:
    if "WALLABY_FETCHED" not in os.environ:
        return
    journal = _Journal()
    audit({"open", "os.rename"}, journal.handle)
    audit({"urllib.Request"}, journal.handle_request)
    audit({"subprocess.Popen", "os.system"}, journal.handle_command)
    after_import("http.client", journal.watch_responses)
    if "WALLABY_DOWNLOADS" in os.environ:
        after_import("urllib.request", _share_downloads)


class _Journal:
    """Records what shows a data set. Each record is a letter, perhaps a path or a number, and a null byte.

    The path was downloaded (`d`), unpacked (`m`), overwritten after either (`-`), or written and read (`r`).
    The program has got an HTTP response (`h`), and has read a body of some length, CRC-32 and name (`b`). It has
    downloaded a URL that ends in a name (`u`), has requested one with a hyperparameter's value (`p`), or has run
    `curl` or `wget` (`c`).
    """

    def __init__(self) -> None:
        self._view = view_root()
        self._path = os.environ["WALLABY_FETCHED"]
        self._fetched: set[str | None] = set()
        self._unread: set[str] = set()

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        is_read = event == "open" and not arguments[2] & (os.O_WRONLY | os.O_RDWR)
        name = absolute(arguments[0 if event == "open" else 1]) if self._unread or not is_read else None
        if not name or not name.startswith(self._view) or name == self._path:
            return
        inner = name[len(self._view) :]
        if is_read:
            if name in self._unread:
                self._unread.discard(name)
                self._record("r" + inner)
            return
        self._unread.add(name)
        is_renamed = event != "open" and absolute(arguments[0]) in self._fetched
        sign = "d" if is_renamed else _fetching(sys._getframe())
        if sign:
            self._fetched.add(name)
            self._record(sign + inner)
        elif name in self._fetched:
            # Such as a pretrained model that is saved again.
            self._fetched.discard(name)
            self._record("-" + inner)

    def handle_command(self, _: str, arguments: tuple[Any, ...]) -> None:
        command = str(arguments[:2])
        if "://" in command and ("curl" in command or "wget" in command):
            self._record("c")

    def handle_request(self, _: str, arguments: tuple[Any, ...]) -> None:
        url = str(arguments[0])
        if _has_hyperparameter(url):
            self._record("p")
        elif _fetching(sys._getframe()) == "d" and not _is_redirect(sys._getframe()):
            self._record("u" + _last_part(url))

    def watch_responses(self, client: Any) -> None:
        """All of `urllib`, `urllib3` and `requests` get their responses here."""
        put, get = client.HTTPConnection.putrequest, client.HTTPConnection.getresponse

        def putrequest(connection: Any, method: str, url: str, *rest: Any, **options: Any) -> Any:
            connection._wallaby_url = url if "://" in url else "://" + url
            return put(connection, method, url, *rest, **options)

        def getresponse(connection: Any) -> Any:
            response = get(connection)
            is_file = response.status == 200 and getattr(response, "_method", None) == "GET"
            if is_file and os.path.exists(self._path):
                self._record("h")
                url = getattr(connection, "_wallaby_url", "")
                if response.length and not _has_hyperparameter(url):
                    name = _last_part(url)
                    response.fp = _Body(response.fp, response.length, lambda it: self._record(f"{it}/{name}"))
            return response

        client.HTTPConnection.putrequest, client.HTTPConnection.getresponse = putrequest, getresponse

    def _record(self, record: str) -> None:
        try:
            journal = os.open(self._path, os.O_WRONLY | os.O_APPEND)
            try:
                os.write(journal, os.fsencode(record) + b"\0")
            finally:
                os.close(journal)
        except OSError:
            # The trial has reported, or the disk is full: its own write goes ahead.
            return


class _Body:
    """The stream of a response, which records its checksum once it has been read whole."""

    def __init__(self, stream: Any, length: int, record: Callable[[str], None]) -> None:
        self._stream, self._length, self._record = stream, length, record
        self._count = self._checksum = 0

    def __getattr__(self, name: str) -> Any:
        own = getattr(self._stream, name)
        return (lambda *size: self._add(own(*size))) if name in ("read", "read1", "readline") else own

    def readinto(self, buffer: Any) -> Any:
        count = self._stream.readinto(buffer)
        self._add(memoryview(buffer).cast("B")[: count or 0])
        return count

    def _add(self, data: Any) -> Any:
        import zlib

        self._count, self._checksum = self._count + len(data), zlib.crc32(data, self._checksum)
        if self._count == self._length:
            self._record(f"b{self._count} {self._checksum}")
        return data


def _last_part(url: str) -> str:
    return url.partition("?")[0].rpartition("/")[2]


def _is_redirect(frame: FrameType | None) -> bool:
    while frame and not frame.f_code.co_name.startswith("http_error_"):
        frame = frame.f_back
    return frame is not None


def _has_hyperparameter(url: str) -> bool:
    import json
    import re

    path = url.partition("://")[2].partition("/")[2]
    values = json.loads(os.environ.get("WALLABY_CONFIG", "{}")).values() if path else ()
    return any(re.search(rf"(?<!\d){re.escape(str(it))}(?!\d)", path) for it in values)


def _fetching(frame: FrameType | None) -> str | None:
    """The letter for a file that is written within this call."""
    while frame:
        name = frame.f_code.co_name
        if name in _UNPACKERS:
            return "m"
        # A function of the user's own, such as `download_and_tokenize`, may use the hyperparameters.
        if name == "urlretrieve" or "download" in name and "-packages" in frame.f_code.co_filename:
            return "d"
        frame = frame.f_back
    return None


def _share_downloads(urllib: Any) -> None:
    do_open = urllib.AbstractHTTPHandler.do_open
    requested: set[str] = set()

    def open_once(handler: Any, connection: Any, request: Any, **options: Any) -> Any:
        def fetch() -> Any:
            return do_open(handler, connection, request, **options)

        is_download = request.get_method() == "GET" and _fetching(sys._getframe()) == "d"
        # The journal is removed at the first report. A repeated request may follow a corrupt response.
        if not is_download or request.full_url in requested or not os.path.exists(os.environ["WALLABY_FETCHED"]):
            return fetch()
        requested.add(request.full_url)
        return _once(request, fetch)

    urllib.AbstractHTTPHandler.do_open = open_once


def _once(request: Any, fetch: Callable[[], Any]) -> Any:
    """The response to `request`, from the folder that the starting trials of a node share."""
    import fcntl
    import hashlib
    import http.client
    import shutil
    import time
    import types

    key = hashlib.sha256(repr((request.full_url, sorted(request.header_items()))).encode()).hexdigest()
    path = os.path.join(os.environ["WALLABY_DOWNLOADS"], key)
    if not os.access(os.path.dirname(path), os.W_OK):
        return fetch()
    with open(f"{path}.lock", "w") as lock:
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                # A blocking wait would look like a stall.
                time.sleep(0.05)
        if not os.path.exists(path):
            response = fetch()
            if response.status != 200 or not 0 < 4 * (response.length or 0) < shutil.disk_usage(lock.name).free:
                return response
            with response, open(f"{path}.part", "wb") as copy:
                copy.write(b"HTTP/1.0 200 OK\r\n" + response.headers.as_bytes())
                shutil.copyfileobj(response, copy)
            # A truncated body goes to this caller alone, which handles it as usual.
            path = f"{path}.{os.urandom(8).hex()}" if response.length else path
            os.replace(copy.name, path)
    source: Any = types.SimpleNamespace(makefile=lambda mode: open(path, mode))
    stored: Any = http.client.HTTPResponse(source, method="GET")
    stored.begin()
    stored.url, stored.msg = request.full_url, stored.reason
    return stored
