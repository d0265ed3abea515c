"""Which clients there are, what each needs, how it is started, and what is asked of it."""

import hashlib
import os
import shutil
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(HERE)))
TARGET = os.path.join(ROOT, "target", "clients")
INSTALL_LIMIT_S = 600
ADDRESSES = "ADDRESSES"


class CannotBeHad(Exception):
    """What a client needs is not on this machine and cannot be installed."""


class Client:
    """`command` says where the addresses go; `clean` are the phases in which no error may come out of the library;
    `protocols` are the versions of RESP that it speaks."""

    def __init__(self, name, install, command, clean, environment=None, protocols=(2, 3)):
        self.name = name
        self.install = install
        self.command = command
        self.clean = clean
        self.environment = environment or {}
        self.protocols = protocols


def run_quietly(log, command, **options):
    """Runs a command to its end, with what it prints in `target/clients/LOG`."""
    path = os.path.join(TARGET, log)
    try:
        with open(path, "w") as output:
            subprocess.run(
                command, stdout=output, stderr=subprocess.STDOUT, check=True, timeout=INSTALL_LIMIT_S, **options
            )
    except (OSError, subprocess.SubprocessError) as error:
        raise CannotBeHad(f"{error}; see {os.path.relpath(path, ROOT)}") from error


def up_to_date(directory, sources):
    """Whether `directory` was installed from these files, and a function that notes that it was."""
    digest = hashlib.sha256()
    for source in sources:
        with open(source, "rb") as file:
            digest.update(file.read())
    stamp = os.path.join(directory, "installed")

    def note():
        with open(stamp, "w") as file:
            file.write(digest.hexdigest())

    if os.path.exists(stamp):
        with open(stamp) as file:
            return file.read() == digest.hexdigest(), note
    return False, note


PIP_INSTALL = ["python3", "-m", "pip", "install"]
UV = os.path.join(TARGET, "uv")
PYTHON = os.path.join(TARGET, "python")
PYTHON_LIBRARIES = os.path.join(TARGET, "python-libraries")
PYTHON_OLDER = os.path.join(TARGET, "python-older")
NODE = os.path.join(TARGET, "node")
GO = os.path.join(TARGET, "go", "go-redis")
GO_SOURCES = "/usr/share/gocode"
RUST_TARGET = os.path.join(TARGET, "rust")
RUST = os.path.join(RUST_TARGET, "debug", "trilith-redis-rs")


def uv_install(arguments):
    """Like `pip install`, which would spend over a minute reading the libraries' index pages."""
    program = os.path.join(UV, "bin", "uv")
    if not os.path.exists(program):
        run_quietly("pip.log", [*PIP_INSTALL, "--target", UV, "uv==0.14.0"])
    run_quietly("uv.log", [program, "pip", "install", "--python", sys.executable, *arguments])


def pip_install(requirements, directory, *options):
    done, note = up_to_date(directory, [requirements])
    if done:
        return
    shutil.rmtree(directory, ignore_errors=True)
    arguments = ["--no-deps", *options, "--target", directory, "-r", requirements]
    try:
        uv_install(arguments)
    except CannotBeHad:
        # uv ignores pip's configuration, which may name the only index that can be reached.
        run_quietly("pip.log", [*PIP_INSTALL, *arguments])
    note()


def install_python():
    pip_install(script("requirements.txt"), PYTHON, "--require-hashes", "--compile")


def install_python_libraries():
    # Few of their modules are ever imported.
    pip_install(script("libraries/requirements.txt"), PYTHON_LIBRARIES, "--no-compile")
    pip_install(script("libraries/requirements-older.txt"), PYTHON_OLDER, "--no-compile")


def install_node():
    for tool in ("node", "npm"):
        if not shutil.which(tool):
            raise CannotBeHad(f"no {tool}")
    locks = [os.path.join(HERE, name) for name in ("package.json", "package-lock.json", ".npmrc")]
    os.makedirs(NODE, exist_ok=True)
    # Modules are looked for beside the script.
    scripts = [os.path.join(HERE, name) for name in os.listdir(HERE) if name.endswith(".mjs")]
    for file in locks + scripts:
        shutil.copy(file, NODE)
    shutil.copytree(script("libraries"), os.path.join(NODE, "libraries"), dirs_exist_ok=True)
    done, note = up_to_date(NODE, locks)
    if done:
        return
    run_quietly("npm.log", ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=NODE)
    note()


def install_rust():
    manifest = os.path.join(HERE, "redis-rs", "Cargo.toml")
    # A directory of its own, so that it waits for no other build.
    build = ["cargo", "build", "--locked", "--manifest-path", manifest, "--target-dir", RUST_TARGET]
    run_quietly("cargo.log", build)


def install_redis_tools():
    for tool in ("redis-cli", "redis-benchmark"):
        if not shutil.which(tool):
            raise CannotBeHad(f"no {tool}: install redis-tools")


def install_go():
    # Debian packages the sources of this release: its module would come from the Go module proxy, which this suite does not use.
    if not shutil.which("go") or not os.path.isdir(os.path.join(GO_SOURCES, "src", "gopkg.in", "redis.v5")):
        raise CannotBeHad("install golang-go and golang-gopkg-redis.v5-dev")
    environment = os.environ | {"GO111MODULE": "off", "GOPATH": GO_SOURCES}
    run_quietly("go.log", ["go", "build", "-o", GO, "."], cwd=os.path.join(HERE, "go-redis"), env=environment)


def script(name):
    return os.path.join(HERE, name)


PYTHON_PATH = {"PYTHONPATH": PYTHON, "PYTHONDONTWRITEBYTECODE": "1"}
ALWAYS = ("failover", "stop", "growth")

CLIENTS = [
    Client("redis-py", install_python, ["python3", script("redis_py.py"), ADDRESSES, "default"], ALWAYS, PYTHON_PATH),
    Client("redis-py-asyncio", install_python, ["python3", script("redis_py_asyncio.py"), ADDRESSES], ALWAYS, PYTHON_PATH),
    Client("ioredis", install_node, ["node", os.path.join(NODE, "ioredis.mjs"), ADDRESSES], ALWAYS, protocols=(2,)),
    Client("node-redis", install_node, ["node", os.path.join(NODE, "node_redis.mjs"), ADDRESSES], ("growth",)),
    Client("redis-rs-async", install_rust, [RUST, ADDRESSES, "async"], ALWAYS),
    Client("redis-rs-sync", install_rust, [RUST, ADDRESSES, "sync"], ("growth",)),
    Client("redis-cli", install_redis_tools, ["bash", script("redis_cli.sh"), ADDRESSES], ("growth",)),
    Client("redis-benchmark", install_redis_tools, ["bash", script("redis_benchmark.sh"), ADDRESSES], ("growth",)),
    Client("go-redis", install_go, [GO, ADDRESSES], ALWAYS, protocols=(2,)),
]


def python_library(name, *preferred):
    """`preferred` are directories whose packages take precedence."""
    environment = {
        "PYTHONPATH": os.pathsep.join([*preferred, PYTHON_LIBRARIES, HERE]),
        # Compiling takes longer than the checks do, so its results are kept, outside of the sources' folder.
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": os.path.join(TARGET, "bytecode"),
        # Some scripts fetch pages from a server of their own.
        "no_proxy": "127.0.0.1",
    }
    command = ["python3", script(f"libraries/check_{name.replace('-', '_')}.py"), ADDRESSES]
    return Client(name, install_python_libraries, command, (), environment)


def node_library(name):
    file = os.path.join(NODE, "libraries", f"{name.replace('-', '_')}.mjs")
    return Client(name, install_node, ["node", file, ADDRESSES], ())


# Libraries that are built on a client. They expect a single server, and run once, with their default protocol.
LIBRARIES = [
    python_library("arq", PYTHON_OLDER),
    python_library("cashews"),
    python_library("celery"),
    python_library("channels-redis"),
    python_library("django-redis"),
    python_library("dramatiq"),
    python_library("flask-limiter", PYTHON_OLDER),
    python_library("huey"),
    python_library("langchain"),
    python_library("redis-om"),
    python_library("redis-py-lock"),
    python_library("requests-cache"),
    # A worker unsubscribes and then stops its listener. If the reply comes in between, redis-py 8.2 waits a minute.
    python_library("rq", PYTHON_OLDER),
    python_library("scrapy"),
    python_library("taskiq"),
    node_library("bee-queue"),
    node_library("bull"),
    node_library("bullmq"),
    node_library("node-resque"),
    node_library("rate-limiter-flexible"),
    node_library("redis-om-node"),
    node_library("redlock"),
    node_library("socket-io"),
]
