"""Runs its arguments at a terminal, and types into the shell that they start."""

import os
import pty
import signal
import sys
import termios

signal.alarm(60)
child, terminal = pty.fork()
if child == 0:
    os.execv(sys.argv[1], sys.argv[1:])


def expect(text):
    seen = b""
    while text not in seen:
        seen += os.read(terminal, 1)
    print(seen)


expect(b"$ ")
os.write(terminal, b"test -t 0 && sh -c 'echo $((6 * 7)); exec cat'\n")
expect(b"42")
os.write(terminal, b"\x03")
expect(b"$ ")
os.write(terminal, b"code=$?; stty -echo; exit $code\n")
assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 130
settings = termios.tcgetattr(terminal)
assert settings[3] & termios.ECHO and settings[6][termios.VINTR] == b"\x03"
