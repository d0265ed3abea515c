"""Servers on loopback, a client, and what Linux reports about a process."""

import contextlib
import random
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

PIPELINE = 1000


def encode(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class ReplyError(Exception):
    pass


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.file = self.socket.makefile("rb")

    def read(self):
        line = self.file.readline()
        kind, rest = line[:1], line[1:-2]
        if kind in (b"", b"-"):
            raise ReplyError(rest.decode() or "the connection is closed")
        if kind in b"+:":
            return rest.decode() if kind == b"+" else int(rest)
        if int(rest) < 0:
            return None
        return self.file.read(int(rest) + 2)[:-2] if kind == b"$" else [self.read() for _ in range(int(rest))]

    def __call__(self, *words):
        self.socket.sendall(encode(words))
        return self.read()

    def pipeline(self, commands):
        commands = [encode(words) for words in commands]
        self.socket.sendall(b"".join(commands))
        return [self.read() for _ in commands]

    def info(self):
        return dict(line.split(":", 1) for line in self("INFO", "everything").decode().split("\r\n") if ":" in line)


def scattered_key(batch, index):
    """Consecutive keys are far apart in key order."""
    return b"key:%03d%08x" % (index, batch * 0x9E3779B1 % 2**32)


def fill(port, batches):
    """Sets PIPELINE keys of 15 bytes to values of 32 for each of `batches`. Returns the seconds that each took."""
    pattern = lambda index: encode(["SET", b"key:%03d@@@@@@@@" % index, random.randbytes(8).hex() + "#" * 16])
    templates = [b"".join(map(pattern, range(PIPELINE))) for _ in range(101)]
    client, seconds = Client(port), []
    for batch in batches:
        request = templates[batch % len(templates)].replace(b"@" * 8, scattered_key(batch, 0)[-8:])
        request = request.replace(b"#" * 16, random.randbytes(8).hex().encode())
        start = time.monotonic()
        client.socket.sendall(request)
        if (replies := client.file.read(5 * PIPELINE)) != b"+OK\r\n" * PIPELINE:
            raise ReplyError(replies.replace(b"+OK\r\n", b"")[:200])
        seconds.append(time.monotonic() - start)
    return seconds


def free_port():
    """A node's bus listens 10,000 ports above it."""
    while True:
        port = random.randrange(15_000, 20_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 10_000)):
            return port


class Server:
    """Trilith or Redis in a directory of its own, until the end of a `with` block."""

    def __init__(self, *words):
        self.directory, self.port = tempfile.TemporaryDirectory(prefix="trilith-"), free_port()
        self.path = Path(self.directory.name)
        self.words = [str(word) for word in (*words, "--bind", "127.0.0.1", "--port", self.port)]

    def __enter__(self):
        self.process = subprocess.Popen(self.words, cwd=self.path, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        while self.process.poll() is None:
            with contextlib.suppress(OSError, ReplyError):
                self.client = Client(self.port)
                self.client("PING")
                return self
            time.sleep(0.01)
        raise SystemExit(f"{self.words} has exited with {self.process.returncode}")

    def __exit__(self, *_):
        self.kill()
        self.directory.cleanup()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def restart(self):
        self.kill()
        self.__enter__()

    def proc(self, file, field):
        lines = Path(f"/proc/{self.process.pid}/{file}").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(field))

    def peak_mib(self):
        """The highest resident size since the last call."""
        peak = self.proc("status", "VmHWM") >> 10
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")
        return peak


def default_node(program, *options):
    return Server(Path(program).resolve(), "serve", "--data", "data", "--http-port", 0, *options)


def node(program, memory, *options):
    return default_node(program, "--memory", memory, *options)


def timed(work, *arguments):
    start = time.monotonic()
    work(*arguments)
    return time.monotonic() - start


def p99_ms(seconds):
    return sorted(seconds)[len(seconds) * 99 // 100] * 1000


@contextlib.contextmanager
def bystander(port):
    """A client that writes every millisecond. Yields the list of its latencies."""
    client, done, seconds = Client(port), threading.Event(), []

    def write():
        while not seconds or not done.wait(0.001):
            seconds.append(timed(client, "INCR", "bystander"))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield seconds
    finally:
        done.set()
        thread.join()


def print_table(heads, columns):
    """Each column maps the names of the rows to its cells."""
    print("| |", " | ".join(heads), "|")
    print("|---" * (1 + len(heads)) + "|")
    for row in columns[0]:
        print("|", " | ".join([row, *(column[row] for column in columns)]), "|", flush=True)
