"""Three processes of one `starling` program on loopback."""

from __future__ import annotations

import http.client
import os
import ssl
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

NODES = ("n1", "n2", "n3")

# Only a failure takes this long, also on a busy machine.
TIMEOUT_S = 180

# The caller's variables would override the settings under test.
ENVIRONMENT = {name: text for name, text in os.environ.items() if not name.startswith("STARLING_")}


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: str


def run(*command: str | Path, stdin: str = "", check: bool = True) -> str:
    """Returns the stdout of a command. Without `check` it may fail, and stderr is added."""
    done = subprocess.run(
        command,
        input=stdin,
        env=ENVIRONMENT,
        capture_output=True,
        encoding="utf-8",
        timeout=TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0 or not check, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout if check else done.stdout + done.stderr


def until_empty(what: str, problems: Callable[[], list[str]]) -> None:
    """Waits until `problems` returns none."""
    deadline = time.monotonic() + TIMEOUT_S
    while found := problems():
        assert time.monotonic() < deadline, "\n  ".join([f"{what}:", *found])
        time.sleep(0.1)


class Cluster:
    """The nodes whose files are in `folder`. It uses the token and `ca.pem` there, if any."""

    def __init__(self, program: Path, folder: Path, ports: list[int]) -> None:
        self.program = program
        self.folder = folder
        self.ports = dict(zip(NODES, ports))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # Variables for the nodes that start from now on.
        self.settings: dict[str, str] = {}
        self.has_tokens = (folder / "token").exists()
        self.tls = ssl.create_default_context(cafile=folder / "ca.pem") if self.has_tokens else None

    def start(self, *nodes: str) -> None:
        for node in nodes:
            config = self.folder / f"{node}.yml"
            with config.with_suffix(".log").open("w") as log:
                # The pipe stops the node if this script is killed.
                self.processes[node] = subprocess.Popen(
                    [self.program, "serve", "--stop-with-stdin", "--config", config],
                    env=ENVIRONMENT | self.settings,
                    cwd=self.folder,
                    stdin=subprocess.PIPE,
                    stderr=log,
                )

    def wait_until_ready(self) -> None:
        until_empty("not ready", lambda: [node for node in NODES if not self._is_ready(node)])

    def _is_ready(self, node: str) -> bool:
        assert self.processes[node].poll() is None, (self.folder / f"{node}.log").read_text()
        paths = ("/health/ready", "/v1/kv/probe/none?r=all&sloppy=false")
        try:
            return [self.send("GET", path, node=node).status for path in paths] == [200, 404]
        except ConnectionError:
            return False

    def until_status(self, path: str, status: int, node: str = "n1") -> None:
        """Waits until a GET has this status."""

        def other() -> list[str]:
            assert self.processes[node].poll() is None, (self.folder / f"{node}.log").read_text()
            try:
                response = self.send("GET", path, node=node)
            except ConnectionError as error:
                return [str(error)]
            return [] if response.status == status else [str(response)]

        until_empty(f"{path} is not {status}", other)

    def until_metric(self, sample: str, *nodes: str) -> None:
        """Waits until each of `nodes` has this line among its metrics."""

        def lacks(node: str) -> bool:
            return sample not in self.send("GET", "/metrics", node=node).body.splitlines()

        until_empty(f"without {sample}", lambda: list(filter(lacks, nodes)))

    def stop(self, node: str) -> None:
        self.processes[node].terminate()
        self.processes.pop(node).wait()

    def close(self) -> None:
        """Kills the nodes that still run."""
        for process in self.processes.values():
            process.kill()
            process.wait()

    def send(
        self,
        method: str,
        path: str,
        body: str = "",
        *,
        context: str = "",
        etag: str = "",
        node: str = "n1",
        token: str = "token",
    ) -> Response:
        """Sends a request. `token` is the name of a file, and `etag` is for `If-Match`."""
        headers = {"Causal-Context": context} if context else {}
        headers |= {"If-Match": etag} if etag else {}
        address = f"127.0.0.1:{self.ports[node]}"
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
        if self.has_tokens:
            headers["Authorization"] = f"Bearer {(self.folder / token).read_text().strip()}"
            connection = http.client.HTTPSConnection(address, timeout=TIMEOUT_S, context=self.tls)
        try:
            connection.request(method, path, body.encode() or None, headers)
            response = connection.getresponse()
            headers = {name.lower(): text for name, text in response.getheaders()}
            return Response(response.status, headers, response.read().decode())
        finally:
            connection.close()

    def put(self, key: str, value: str, context: str = "") -> str:
        """Writes a value and returns its context. `key` has the bucket, and may have a query."""
        response = self.send("PUT", f"/v1/kv/{key}", value, context=context)
        assert response.status == 200, (key, response)
        return response.headers["causal-context"]

    @property
    def url(self) -> str:
        return f"{'https' if self.has_tokens else 'http'}://127.0.0.1:{self.ports['n1']}"

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Runs a command of the program against n1."""
        secret = [f"STARLING_SECRET_FILE={self.folder / 'secret'}"] if self.has_tokens else []
        return run("env", *secret, self.program, *arguments, "--node", self.url, stdin=stdin)
