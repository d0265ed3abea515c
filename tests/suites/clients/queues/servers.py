"""Three replicated servers with three Sentinels, on loopback ports: Trilith's nodes, or Redis with its own Sentinel."""

import os
import signal
import socket
import subprocess
import urllib.request

from cluster import await_condition, free_base_port, tie_to_this_process

NAME = "mymaster"
NODES = range(3)
TIMEOUT_S = 60


def ask(port, *words, timeout_s=1):
    """The reply to a command, with strings decoded; None if there is none. An error is a string with its dash."""

    def read(replies):
        line = replies.readline().decode().rstrip()
        kind, rest = line[:1], line[1:]
        if not kind or rest == "-1":
            return None
        if kind == "-":
            return line
        if kind == "*":
            return [read(replies) for _ in range(int(rest))]
        return replies.read(int(rest) + 2)[:-2].decode() if kind == "$" else rest

    try:
        with socket.create_connection(("127.0.0.1", port), timeout=timeout_s) as connection:
            connection.sendall(" ".join(words).encode() + b"\r\n")
            return read(connection.makefile("rb"))
    except OSError:
        return None


def free_ports(sets):
    """Sets of one port for each node."""
    while True:
        ports = [[base + node for node in NODES] for base in (free_base_port() for _ in range(sets))]
        if len({port for one in ports for port in one}) == sets * len(NODES):
            return ports


class Servers:
    """What both kinds have in common. A subclass has `start`, `serve` and `is_healthy`."""

    def __init__(self, program, directory):
        self.program = program
        self.directory = directory
        self.ports, self.sentinels, self.http_ports = free_ports(3)
        self.processes = {}

    def spawn(self, name, *arguments):
        with open(os.path.join(self.directory, f"{name}.log"), "a") as log:
            self.processes[name] = subprocess.Popen(
                [self.program, *map(str, arguments)], stdout=log, stderr=log, preexec_fn=tie_to_this_process
            )

    def data(self, node):
        path = os.path.join(self.directory, f"node-{node}")
        os.makedirs(path, exist_ok=True)
        return path

    def named_by(self, node):
        """The leader, according to one Sentinel."""
        address = ask(self.sentinels[node], "SENTINEL", "get-master-addr-by-name", NAME)
        return self.ports.index(int(address[1])) if address else None

    def await_leader(self, without=None):
        """The leader that the Sentinels of all nodes but `without` agree on, once it is another one than that."""

        def look():
            named = {self.named_by(node) for node in NODES if node != without}
            return len(named) == 1 and list(named - {None, without})

        return await_condition("a leader", TIMEOUT_S, look)[0]

    def await_health(self):
        await_condition("three healthy servers", TIMEOUT_S, self.is_healthy)

    def signal(self, node, number):
        self.processes[f"node-{node}"].send_signal(number)
        if number == signal.SIGKILL:
            self.processes[f"node-{node}"].wait()

    def close(self):
        for process in self.processes.values():
            process.kill()
            process.wait()


class Trilith(Servers):
    """Default settings."""

    def start(self):
        for node in NODES:
            self.serve(node)

    def serve(self, node, _leader=None):
        self.spawn(
            f"node-{node}",
            *("serve", "--mode", "standalone", "--data", self.data(node), "--port", self.ports[node]),
            *("--sentinel-port", self.sentinels[node], "--http-port", self.http_ports[node]),
            *("--join", ",".join(f"127.0.0.1:{port}" for port in self.ports), "--founder", "no" if node else "yes"),
        )

    def is_healthy(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            for port in self.http_ports:
                opener.open(f"http://127.0.0.1:{port}/readyz", timeout=1).close()
        except OSError:
            return False
        return all((ask(port, "SENTINEL", "CKQUORUM", NAME) or "").startswith("OK 3") for port in self.sentinels)

    def busiest(self):
        """The node with the most connections to its client port."""

        def connections(node):
            return (ask(self.ports[node], "CLIENT", "LIST") or "").count(f"laddr=127.0.0.1:{self.ports[node]} ")

        return max(NODES, key=connections)

    def prefer(self, node):
        """Makes a node the preferred leader. Failovers reach every node in turn."""
        for _ in NODES:
            if (reply := ask(self.sentinels[node], "SENTINEL", "FAILOVER", NAME, timeout_s=TIMEOUT_S)) != "OK":
                raise RuntimeError(f"SENTINEL FAILOVER has replied {reply}")
            if self.await_leader() == node:
                return
        raise RuntimeError(f"SENTINEL FAILOVER has not made node {node} the leader")


class Redis(Servers):
    """An AOF that is synced every second, like Trilith's WAL. The Sentinels are never killed, and declare a master
    down after one second instead of the default 30."""

    def start(self):
        for node in NODES:
            self.serve(node, 0)
        # Sentinel looks for new replicas only every ten seconds.
        await_condition("Redis's replicas", TIMEOUT_S, lambda: self.has_replicas(0))
        for node, port in enumerate(self.sentinels):
            path = os.path.join(self.directory, f"sentinel-{node}.conf")
            with open(path, "w") as file:
                file.write(
                    f"bind 127.0.0.1\nport {port}\nsentinel monitor {NAME} 127.0.0.1 {self.ports[0]} 2\n"
                    f"sentinel down-after-milliseconds {NAME} 1000\nsentinel failover-timeout {NAME} 5000\n"
                )
            self.spawn(f"sentinel-{node}", path, "--sentinel")

    def serve(self, node, leader):
        follows = ("--replicaof", "127.0.0.1", self.ports[leader]) if node != leader else ()
        self.spawn(
            f"node-{node}",
            *("--bind", "127.0.0.1", "--port", self.ports[node], "--dir", self.data(node)),
            *("--appendonly", "yes", "--save", "", "--repl-diskless-sync-delay", 0, *follows),
        )

    def has_replicas(self, node):
        return (ask(self.ports[node], "INFO", "replication") or "").count("state=online") == 2

    def is_healthy(self):
        def sees_all(port):
            others = [ask(port, "SENTINEL", kind, NAME) or [] for kind in ("REPLICAS", "SENTINELS")]
            flags = [fields[fields.index("flags") + 1] for kind in others for fields in kind]
            return flags == ["slave", "slave", "sentinel", "sentinel"]

        return all(map(sees_all, self.sentinels)) and self.has_replicas(self.await_leader())
