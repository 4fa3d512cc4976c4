"""Sends a request to one node after the other, until one answers it.

A client stays with one node as long as that answers. A node that does not answer rests: the others
are asked first. Some writes must not be repeated. They go to another node only if the last one has
surely written nothing.

A proxy may repeat a PUT or DELETE, and hide that the first one has worked. So those travel as
a POST.
"""

from __future__ import annotations

import http.client
import ipaddress
import json
import math
import os
import random
import re
import selectors
import ssl
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlencode, urlsplit

from ._arguments import wrong_type
from ._json import loads
from ._process import PerProcess
from .errors import Refused, Unavailable

REST_S = 10.0
"""Time for which a node is asked last, after it did not answer or could not do it."""

PAUSE_S = 1.0
"""Time until the nodes are asked again if none could do it. The store says so in `Retry-After`."""

ATTEMPTS = 3
"""A request that may be repeated leaves time for so many nodes."""

IDLE_MAX_S = 4.0
"""An unused connection is replaced after this time. The network may have dropped it silently."""

TIMEOUT_MAX_MS = 60_000
"""Longest time that a node allows for a request."""

WAIT_MIN_S = 0.1
"""Shortest long poll. A node needs a moment to look at a replica."""

ANSWER_BYTES_MAX = 64 * 1024 * 1024
"""Longest answer."""


@dataclass(frozen=True)
class Request:
    """A request that any node can answer."""

    method: str
    path: str
    query: Mapping[str, str] = field(default_factory=dict)
    context: str = ""
    value: bytes | None = None
    may_repeat: bool = True
    expires_at: str | None = None
    wait_until: float | None = None
    """Makes it a long poll that ends at this time of `time.monotonic`, at whichever node."""
    condition: Mapping[str, str] = field(default_factory=dict)
    """`If-Match` or `If-None-Match`."""


@dataclass(frozen=True)
class Answer:
    """An answer with status 200, 300, 304, or 404 for a key without a value."""

    status: int
    context: str
    body: Any
    expires_at: str | None = None
    is_lww: bool = False
    etag: str | None = None
    is_linearizable: bool = False


class Nodes:
    """The nodes of a cluster."""

    def __init__(self, urls: Iterable[str], token: str | None, tls: ssl.SSLContext) -> None:
        headers = _authorization(token)
        addresses = list(urls)
        self.are_several = len(addresses) > 1

        def create() -> list[_Node]:
            nodes = [_Node(url, headers, tls) for url in addresses]
            # So that clients spread over the nodes, even if the application seeds `random`.
            random.SystemRandom().shuffle(nodes)
            return nodes

        # Two processes on one connection would read each other's responses.
        self._nodes = PerProcess(create)
        if not self._nodes.get():
            raise ValueError("a store needs the address of a node, such as http://10.0.0.1:8001")

    def ask(self, request: Request, timeout_s: float, deadline: float) -> Answer:
        """Returns the first answer.

        `timeout_s` is the time for the whole call of the application, and `deadline` its end.
        """
        reason = "no time was left"
        outcome_unknown = False
        for node in self.in_turn(deadline):
            try:
                return node.ask(request, attempt_time(request, timeout_s, deadline))
            except Unavailable as error:
                reason = str(error)
                outcome_unknown |= error.outcome_unknown
                if outcome_unknown and not request.may_repeat:
                    raise
            except Refused as error:
                if outcome_unknown:
                    raise Unavailable(str(error), True) from error
                raise
        raise Unavailable(f"the store did not answer in time: {reason}", outcome_unknown)

    def in_turn(self, deadline: float) -> Iterator[_Node]:
        """Yields the nodes until the deadline: first those that do not rest. Then it pauses, and
        begins again."""
        while True:
            now = time.monotonic()
            for node in sorted(self._nodes.get(), key=lambda node: max(node.rests_until, now)):
                if time.monotonic() >= deadline:
                    return
                yield node
            time.sleep(max(min(PAUSE_S, deadline - time.monotonic()), 0))


class _Node:
    """One node, with its unused connections."""

    def __init__(self, url: str, headers: Mapping[str, str], tls: ssl.SSLContext) -> None:
        if not isinstance(url, str):
            raise wrong_type("the address of a node", url, "a str")
        if "starling_access_" in url:
            raise ValueError("an address holds an access token: pass it as `token`")
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"{url!r} is no address of a node: write it as http://10.0.0.1:8001")
        if "Authorization" in headers and parts.scheme == "http":
            _check_plaintext(url, parts.hostname)
        self.rests_until = 0.0
        self._url = url
        self._headers = headers
        self._host = parts.hostname
        self._port = parts.port or (443 if parts.scheme == "https" else 80)
        self._tls = tls if parts.scheme == "https" else None
        self._unused: list[tuple[_Connection, float]] = []

    def ask(self, request: Request, timeout_s: float) -> Answer:
        """Sends a request once. A long poll adds its wait to `timeout_s`. After `Unavailable` the
        node rests."""
        began = time.monotonic()
        wait_s = 0.0 if request.wait_until is None else max(request.wait_until - began, WAIT_MIN_S)
        may_have_written = False
        try:
            connection = self._connect(max(began + timeout_s - time.monotonic(), 0.001))
            may_have_written = request.method != "GET"
            sent = _as_sent(request)
            response, body = self._exchange(connection, sent, began + timeout_s, wait_s)
        except (OSError, http.client.HTTPException) as error:
            self.rest()
            raise Unavailable(f"{self._url}: {error}", may_have_written) from error
        status = response.status
        try:
            answer = None if status == 304 else loads(body.decode(errors="replace"))
        except json.JSONDecodeError:
            self.rest()
            raise _error_of_page(self._url, status, may_have_written) from None
        self.rests_until = 0.0
        problem = answer if status >= 400 and isinstance(answer, dict) else {}
        problem = {"detail": f"{self._url} answers with HTTP status {status}", **problem}
        failure = error_of(status, problem, may_have_written)
        if not failure and has_no_news(request, status) and time.monotonic() - began < wait_s / 2:
            # A node that stops ends its long polls at once. Asking it again would spin.
            failure = Unavailable(f"{self._url} ended the wait early", False)
        if isinstance(failure, Unavailable):
            self.rest()
        if failure:
            raise failure
        context = response.getheader("Causal-Context", "")
        policy, expires_at = response.getheader("Conflict-Policy"), response.getheader("Expires-At")
        etag = response.getheader("ETag", "").removeprefix("W/").strip('"') or None
        return Answer(
            status, context, answer, expires_at, policy == "lww", etag, policy == "linearizable"
        )

    def rest(self) -> None:
        """Lets other nodes be asked first for a while."""
        self.rests_until = time.monotonic() + REST_S

    def _connect(self, timeout_s: float) -> _Connection:
        with suppress(IndexError):
            while True:
                connection, since = self._unused.pop()
                if time.monotonic() - since < IDLE_MAX_S and not _is_readable(connection.sock):
                    return connection
                connection.close()
        connection = _Connection(self._host, self._port, timeout_s, self._tls)
        try:
            connection.connect()
        except BaseException:
            connection.close()
            raise
        return connection

    def _exchange(
        self, connection: _Connection, request: Request, deadline: float, wait_s: float
    ) -> tuple[http.client.HTTPResponse, bytes]:
        left_s = deadline - time.monotonic()
        # The node gives up a little earlier, so that it can say why.
        timeout_ms = min(max(int(left_s * 900), 1), TIMEOUT_MAX_MS)
        wait = {"wait": f"{math.ceil(wait_s * 1000)}ms"} if wait_s else {}
        query = urlencode({**request.query, **wait, "timeout_ms": timeout_ms})
        deadline += wait_s
        headers = {**self._headers, **request.condition}
        if request.context:
            headers["Causal-Context"] = request.context
        if request.expires_at:
            headers["Expires-At"] = request.expires_at
        sock = connection.sock
        body = bytearray()
        try:
            sock.settimeout(max(left_s + wait_s, 0.001))
            connection.request(request.method, f"{request.path}?{query}", request.value, headers)
            response = connection.getresponse()
            while part := response.read1(65_536):
                body += part
                if len(body) > ANSWER_BYTES_MAX:
                    raise http.client.HTTPException("its answer is too long")
                sock.settimeout(max(deadline - time.monotonic(), 0.001))
            if response.length:
                # The beginning of a number is valid JSON too.
                raise http.client.IncompleteRead(bytes(body), response.length)
            response.close()
        except BaseException:
            connection.close()
            raise
        if response.will_close:
            connection.close()
        else:
            self._unused.append((connection, time.monotonic()))
        return response, bytes(body)


class _Connection(http.client.HTTPConnection):
    """A connection that sends each request in one piece. A node may refuse a request for its
    headers and close the connection. If the body came after that, the answer would be lost."""

    def __init__(self, host: str, port: int, timeout_s: float, tls: ssl.SSLContext | None) -> None:
        super().__init__(host, port, timeout=timeout_s)
        self._tls = tls
        self._request = b""

    def connect(self) -> None:
        super().connect()
        if self._tls:
            self.sock = self._tls.wrap_socket(self.sock, server_hostname=self.host)

    def send(self, data: Any) -> None:
        self._request += data

    def getresponse(self) -> http.client.HTTPResponse:
        self.sock.sendall(self._request)
        self._request = b""
        return super().getresponse()


def attempt_time(request: Request, timeout_s: float, deadline: float) -> float:
    """Returns the time that one node gets for a request."""
    attempt_s = timeout_s / ATTEMPTS if request.may_repeat else timeout_s
    return min(deadline - time.monotonic(), attempt_s)


def error_of(
    status: int, problem: Mapping[str, Any], may_have_written: bool
) -> Refused | Unavailable | None:
    """Returns the error that a status means. A key without a value is none."""
    kind = problem.get("type", "")
    if status in (200, 300, 304) or kind == "no-such-key":
        return None
    text = problem.get("detail", "")
    if (status < 500 and status not in (408, 429)) or kind == "no-conditions":
        return Refused(text, status, kind)
    # Only a proxy leaves out the type, and it does not know the outcome.
    is_unknown = problem.get("outcome") == "unknown" or not kind
    return Unavailable(text, may_have_written and is_unknown)


def _error_of_page(url: str, status: int, may_have_written: bool) -> Refused | Unavailable:
    """Returns the error for a response that is no JSON, and so comes from no node."""
    text = f"{url} answers with HTTP status {status} and no JSON, as the page of a proxy does"
    if status in (404, 429):
        # The proxy has no route or no room at the moment, and has not passed the request on.
        return Unavailable(text, False)
    if 400 <= status < 500 and status != 408:
        return Refused(text, status, "proxy-error")
    return Unavailable(text, may_have_written)


def has_no_news(request: Request, status: int) -> bool:
    """True if a long poll has ended without what it waits for."""
    return status == (304 if "after" in request.query else 404)


def _as_sent(request: Request) -> Request:
    """Returns the request in a form that no proxy repeats."""
    if request.method not in ("PUT", "DELETE"):
        return request
    headers = {**request.condition, "Write-Method": request.method}
    return replace(request, method="POST", condition=headers)


def _check_plaintext(url: str, host: str) -> None:
    """Refuses to send a token to another machine without TLS, unless the user has declared that."""
    is_loopback = host == "localhost"
    with suppress(ValueError):
        is_loopback = ipaddress.ip_address(host).is_loopback
    if not is_loopback and os.environ.get("STARLING_SECURITY__TLS") != "none":
        raise ValueError(
            f"{url} would get the token in plaintext: use https://. "
            "If the cluster has no TLS, set STARLING_SECURITY__TLS=none"
        )


def _authorization(token: str | None) -> dict[str, str]:
    """Returns the header for a token. It is checked here, since `http.client` would print it."""
    token = (token or "").lstrip("\ufeff").strip()
    if not re.fullmatch("[ -~]*", token):
        raise ValueError("the token has a line break or another invalid character: copy it again")
    return {"Authorization": f"Bearer {token}"} if token else {}


def _is_readable(sock: Any) -> bool:
    """True for an unused connection that the node has closed, as it does when it stops."""
    with selectors.DefaultSelector() as selector:
        selector.register(sock, selectors.EVENT_READ)
        return bool(selector.select(0))
