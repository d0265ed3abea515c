"""What the scripts of Python libraries have in common. Each talks to one node, and knows the order `plain` only."""

import asyncio
import contextlib
import http.server
import inspect
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import redis

from protocol import Checks, addresses, tell

[(HOST, PORT)] = addresses()


def url(database=0):
    return f"redis://{HOST}:{PORT}/{database}"


def connect(database=0, **options):
    return redis.Redis(HOST, PORT, database, **options)


def concurrently(count, function):
    """The results of so many calls, eight at a time."""
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda _: function(), range(count)))


@contextlib.contextmanager
def website(page):
    """Serves `page(path)` on a loopback port. Yields the site's URL and the list of the paths that were requested."""
    requested = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requested.append(self.path)
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(page(self.path).encode())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", requested
        server.shutdown()


def serve(*functions):
    """Runs each function as a check, which returns its number of operations."""
    for _order in sys.stdin:
        checks = Checks()
        # The standard output is for the answer.
        with contextlib.redirect_stdout(sys.stderr):
            for function in functions:
                if inspect.iscoroutinefunction(function):
                    asyncio.run(checks.run_async(function.__name__, function))
                else:
                    checks.run(function.__name__, function)
        tell(checks.answer())
