"""Runs tests of CPython, and prints a line before and after each.

`runner.py MODULE` runs all tests of a module, and `runner.py MODULE FILE` those that FILE lists.
`runner.py --isolated MODULE` is for a new user and network namespace. It brings the loopback
interface up, and runs the tests as a user without privileges.
"""

import errno
import faulthandler
import fcntl
import ipaddress
import os
import socket
import struct
import sys
import time
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

SECONDS_A_TEST = 100
FAMILIES = {-1, socket.AF_UNIX, socket.AF_INET, socket.AF_INET6}


def stay_on_loopback(event: str, arguments: tuple[Any, ...]) -> None:
    """Fails a test that names another host, or another family of sockets."""
    if event == "open" and arguments[0] == "/dev/vsock":
        raise OSError(errno.ENOENT, "the tests stay on loopback")
    if not event.startswith("socket."):
        return
    host = None
    if event == "socket.__new__" and arguments[1] not in FAMILIES:
        raise OSError(errno.EAFNOSUPPORT, "the tests stay on loopback")
    if event in {"socket.connect", "socket.sendto", "socket.sendmsg"}:
        host = arguments[1][0] if isinstance(arguments[1], tuple) else None
    elif event in {"socket.getaddrinfo", "socket.gethostbyname", "socket.gethostbyaddr"}:
        host = arguments[0]
    elif event == "socket.getnameinfo":
        host = arguments[0][0]
    if not is_local(host):
        raise OSError(errno.ENETUNREACH, "the tests stay on loopback")


def is_local(host: object) -> bool:
    try:
        address = ipaddress.ip_address(str(host))
    except ValueError:
        return host in {None, "", "localhost"}
    return address.is_loopback or address.is_unspecified


class Result(unittest.TestResult):
    def __init__(self) -> None:
        super().__init__()
        # Tests close and replace stdout.
        self.output = fcntl.fcntl(1, fcntl.F_DUPFD_CLOEXEC, 200)

    def tell(self, text: str) -> None:
        os.write(self.output, f"\n@@ {text}\n".encode(errors="replace"))

    def startTest(self, test: unittest.TestCase) -> None:
        self.errors, self.failures, self.skipped = [], [], []
        self.tell(f"begin {test.id()}")
        faulthandler.dump_traceback_later(SECONDS_A_TEST, exit=True, file=self.output)

    def stopTest(self, test: unittest.TestCase) -> None:
        problems = [text for _, text in self.errors + self.failures]
        problems += [f"skipped: {why}" for skipped, why in self.skipped if skipped is test]
        why = " | ".join(line.strip() for text in problems[:1] for line in text.splitlines()[-4:])
        self.tell(f"end {test.id()} {why[-400:] if problems else 'ok'}")


def cases(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from cases(test)
        else:
            yield test


def isolate(module: str) -> None:
    set_flags, up = 0x8914, 1
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, set_flags, struct.pack("16sH22x", b"lo", up))
    user = ["unshare", "--user", "--map-user=1000", "--map-group=1000"]
    os.execvp("unshare", [*user, sys.executable, __file__, module])


def run(module: str, listing: str | None = None) -> None:
    if listing is not None:
        # The simulator starts a program again when it has ended.
        if Path("/run/started").exists():
            time.sleep(1e6)
        Path("/run/started").touch()
    sys.addaudithook(stay_on_loopback)
    from test import support

    support.use_resources = []
    support.verbose = 0
    tests = list(cases(unittest.defaultTestLoader.loadTestsFromName(f"test.{module}")))
    if listing is not None:
        wanted = set(Path(listing).read_text().split())
        tests = [test for test in tests if test.id() in wanted]
    result = Result()
    unittest.TestSuite(tests).run(result)
    result.tell("done")
    os._exit(0)


if __name__ == "__main__":
    if sys.argv[1] == "--isolated":
        isolate(sys.argv[2])
    run(*sys.argv[1:])
