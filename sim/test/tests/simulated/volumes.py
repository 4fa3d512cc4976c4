"""Two machines use /v together. `holder` takes locks and listens, and `other` meets it."""

import ctypes
import fcntl
import mmap
import os
import socket
import sqlite3
import sys
import time


def is_locked(lock, path):
    with open(path, "r+") as file:
        try:
            lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            return True
    return False


def holder():
    files = [open(f"/v/{name}", "w+") for name in ["flock", "lockf", "map"]]
    fcntl.flock(files[0], fcntl.LOCK_EX)
    fcntl.lockf(files[1], fcntl.LOCK_EX)
    files[2].truncate(4096)
    memory = mmap.mmap(files[2].fileno(), 4096)
    database = sqlite3.connect("/v/db", isolation_level=None)
    database.execute("pragma journal_mode = wal").fetchall()
    database.executescript("create table t (a); insert into t values (1)")
    os.mkfifo("/v/pipe")
    listener = socket.socket(socket.AF_UNIX)
    listener.bind("/v/new")
    listener.listen()
    os.rename("/v/new", "/v/socket")
    peer = listener.accept()[0]
    assert peer.recv(9) == b"stored" and memory[:2] == b"hi"
    assert database.execute("select sum(a) from t").fetchone() == (3,)
    with open("/v/pipe", "w") as pipe:
        pipe.write("piped")
    with open("/v/unsynced", "w") as file:
        file.write("kept")
    time.sleep(999)


def other():
    while not os.path.exists("/w/socket"):
        time.sleep(0.1)
    assert is_locked(fcntl.flock, "/w/flock") and is_locked(fcntl.lockf, "/w/lockf")
    libc = ctypes.CDLL(None)
    watcher = libc.inotify_init()
    libc.inotify_add_watch(watcher, b"/w", 0x100)
    with open("/w/map", "r+") as file:
        memory = mmap.mmap(file.fileno(), 4096)
    memory[:2] = b"hi"
    database = sqlite3.connect("/w/db", isolation_level=None)
    database.execute("insert into t values (2)")
    peer = socket.socket(socket.AF_UNIX)
    peer.connect("/w/socket")
    peer.send(b"stored")
    with open("/w/pipe") as pipe:
        assert pipe.read() == "piped"
    assert b"unsynced" in os.read(watcher, 999)
    os.system("sleep 1; starling-service kill holder")
    assert peer.recv(9) == b""
    assert not is_locked(fcntl.flock, "/w/flock") and not is_locked(fcntl.lockf, "/w/lockf")
    with open("/w/unsynced") as file:
        assert file.read() == "kept"
    assert database.execute("select sum(a) from t").fetchone() == (3,)
    for name in ["flock", "db", "db-wal", "db-shm", "pipe", "socket"]:
        os.remove(f"/w/{name}")
    print("all is shared")


holder() if sys.argv[1] == "holder" else other()
