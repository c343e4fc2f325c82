"""A stand-in for S3 that lists and serves generated objects: `store.py ADDRESS PORT SETTING`."""

import hashlib
import http.server
import json
import os
import sys
import urllib.parse
from typing import Any

from workload import Setting

SETTING = Setting(*json.loads(sys.argv[3]))
SIZES = dict.fromkeys(SETTING.names(), SETTING.shard_bytes) | {"validation": 1000}
CONTENT = memoryview(os.urandom(SETTING.shard_bytes))


def e_tag(key: str) -> str:
    return f'"{hashlib.sha256(key.encode()).hexdigest()[:32]}"'


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        key = url.path.strip("/").partition("/")[2]
        prefix = urllib.parse.parse_qs(url.query).get("prefix", [""])[0]
        body: Any = CONTENT[: SIZES[key]] if key else self.listing(prefix)
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", e_tag(key))
        self.end_headers()
        self.wfile.write(body)

    def listing(self, prefix: str) -> bytes:
        entries = "".join(
            f"<Contents><Key>{key}</Key><Size>{size}</Size><ETag>{e_tag(key)}</ETag></Contents>"
            for key, size in SIZES.items()
            if key.startswith(prefix)
        )
        return f"<ListBucketResult>{entries}</ListBucketResult>".encode()

    def log_message(self, *_: Any) -> None:
        pass


http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
