"""Calls the functions that its arguments name. A number is a sleep."""

import ctypes
import fcntl
import mmap
import os
import signal
import socket
import sys
import time

KEPT = []
abort = os.abort


def exit():
    sys.exit(1)


def probe():
    assert ctypes.CDLL(None).syscall(206, 1, 0) == -1


def limit_processor_time():
    signal.setitimer(signal.ITIMER_PROF, 3)


def limit_real_time():
    signal.alarm(3)


def count():
    signal.alarm(999)
    sum(range(10**15))


def grow_down():
    mmap.mmap(-1, 4096, mmap.MAP_PRIVATE | 0x100)


def map_sync():
    file = os.open("log", os.O_CREAT | os.O_RDWR)
    os.ftruncate(file, 4096)
    mmap.mmap(file, 4096, 0x80003)


def serve(reuse=1, left=10**9):
    listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, reuse)
    listener.bind(("", 80))
    listener.listen()
    while left:
        with listener.accept()[0] as client:
            if client.recv(999):
                client.send(b"HTTP/1.0 204 Done\r\n\r\n")
                left -= 1


def serve_once():
    serve(left=1)


def serve_without_reuse():
    serve(reuse=0)


def one_block():
    KEPT.append(b"x" * (2 << 30))


def shared_block():
    KEPT.append(mmap.mmap(-1, 128 << 20))
    KEPT[0][::4096] = bytes(32 << 10)


def pipes():
    for _ in range(160):
        end = os.pipe()[1]
        os.write(end, bytes(fcntl.fcntl(end, fcntl.F_SETPIPE_SZ, 1 << 20)))


def sockets():
    for _ in range(800):
        KEPT.extend(socket.socketpair())
        KEPT[-1].send(bytes(200_000))


def workers(step=1 << 20):
    KEPT.append(bytearray(b"x") * (40 << 20))
    for _ in range(8):
        if os.fork() == 0:
            KEPT[0][::step] = bytes((40 << 20) // step)
            return


def changing_workers():
    workers(4096)


def trust_pid_file():
    file = os.open("pid", os.O_CREAT | os.O_RDWR | os.O_SYNC)
    if os.path.exists(f"/proc/{int(os.read(file, 9) or 0)}"):
        sys.exit(5)
    os.pwrite(file, b"%d" % os.getpid(), 0)


def miss_alarm():
    signal.signal(signal.SIGALRM, lambda *_: None)
    while True:
        start = time.monotonic()
        signal.setitimer(signal.ITIMER_REAL, 0.05, 5)
        signal.pause()
        if time.monotonic() > start + 4:
            sys.exit(6)


for word in sys.argv[1:]:
    time.sleep(float(word)) if word[0].isdigit() else globals()[word]()
