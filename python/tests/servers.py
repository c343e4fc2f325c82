"""What several tests listen with."""

import atexit
import contextlib
import http.client
import http.server
import json
import os
import socket
import threading

# Below the ports that systems give to outgoing connections.
PORTS = range(12_000, 31_000, 2)
reservations = contextlib.ExitStack()
atexit.register(reservations.close)


def free_port():
    """An even port, reserved by listening on the next one, as in tests/end_to_end/cluster/launch.rs."""
    first = os.getpid() * 8 % len(PORTS)
    for port in [*PORTS[first:], *PORTS[:first]]:
        with contextlib.suppress(OSError):
            reservations.enter_context(socket.create_server(("127.0.0.1", port + 1)))
            with socket.create_server(("127.0.0.1", port)), socket.socket(type=socket.SOCK_DGRAM) as udp:
                udp.bind(("127.0.0.1", port))
            return port
    raise OSError(f"no port in {PORTS} is free")


def free_ports(count):
    return [free_port() for _ in range(count)]


@contextlib.contextmanager
def listening(statuses=()):
    """An address, and the list of what it is told. The first requests get `statuses`."""
    heard, statuses = [], iter(statuses)

    class Listener(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            heard.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(next(statuses, 204))
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Listener) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/", heard
        server.shutdown()


@contextlib.contextmanager
def relay(port, interfere):
    """The URL of a relay to `port`. If `interfere(path, body)` gives a status, that is the response."""

    class Relay(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, response = interfere(self.path, body), b""
            if not status:
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as server:
                    server.request(self.command, self.path, body, {"Content-Type": "application/json"})
                    answer = server.getresponse()
                    status, response = answer.status, answer.read()
            self.send_response(status)
            self.send_header("Content-Length", str(len(response)))
            self.end_headers()
            self.wfile.write(response)

        do_POST = do_PUT = do_GET

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Relay) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
