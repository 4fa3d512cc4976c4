"""A server of notes with the mistake BUG, and tests of it that know nothing of faults."""

import _socket
import _thread
import os
import sys
import time

BUG = os.environ.get("BUG")
JAMMED = []


def save(name, text):
    new = f"/data/new-1{os.urandom(4).hex()}"
    with open(new, "w") as file:
        print(text, end="", file=file, flush=True)
        os.fsync(file)
    os.rename(new, f"/data/{name}")
    if BUG != "no-sync":
        os.fsync(os.open("/data", os.O_RDONLY))


def load(name):
    return open(f"/data/{name}").read() if os.path.exists(f"/data/{name}") else None


def work(name, delay):
    time.sleep(delay)
    save(name, "done")


def handle(method, route, name, text):
    name = "all" if BUG == "one-file" else name
    if JAMMED:
        return 503, ""
    if route == "echo":
        save(name, text)
    elif method == "PUT":
        if BUG in ("locks", "jams"):
            os.mkdir(f"/data/lock-{name}")
        save(name, text)
        if BUG in ("locks", "jams"):
            os.rmdir(f"/data/lock-{name}")
        return 200, "saved"
    elif route == "new":
        if load(name) is not None:
            return 409, "it exists"
        if BUG == "half":
            save(name, "")
        save(name, "milk")
        return 201, time.time_ns()
    elif route == "add":
        save(name, int(load(name) or 0) + 1)
    elif route == "job":
        save(name, "waits")
        _thread.start_new_thread(work, (name, 0.5))
        return 202, ""
    elif route == "fresh" and time.time() > os.stat(f"/data/{name}").st_mtime + 1:
        return 410, "expired"
    elif route == "noisy":
        return 200, f"{load(name)} {STARTED} {time.time()}"
    return (404, "none") if load(name) is None else (200, load(name))


def respond(peer):
    while request := peer.recv(999).decode():
        method, path, *version = request.split()
        try:
            status, body = handle(method, *path.split("/")[1:])
        except OSError:
            if BUG == "jams":
                JAMMED.append(path)
            status, body = 500, ""
        head = f"HTTP/1.1 {status} X\r\nContent-Length: {len(str(body))}" if version else status
        peer.sendall(f"{head}\r\n\r\n{body}".encode())


def serve():
    for name in os.listdir("/data"):
        if BUG == "forgets":
            os.remove(f"/data/{name}")
        elif BUG != "drops-jobs" and not name.startswith("lock") and load(name) == "waits":
            _thread.start_new_thread(work, (name, 9))
    listener = _socket.socket()
    listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
    listener.bind(("", 80))
    listener.listen()
    while True:
        _thread.start_new_thread(respond, (_socket.socket(fileno=listener._accept()[0]),))


def connect():
    peer = _socket.socket()
    peer.settimeout(2)
    peer.connect((os.environ.get("HOST", "app").encode(), 80))
    return peer


def call(method, route, name, text=""):
    """With RAW it speaks a protocol of its own, and with KEEP it has one connection."""
    peer, version = KEPT or connect(), "" if "RAW" in os.environ else " HTTP/1.1\r\n\r\n"
    peer.sendall(f"{method} /{route}/{name}/{text}{version}".encode())
    head, body = peer.recv(999).decode().split("\r\n\r\n")
    assert head.removeprefix("HTTP/1.1 ").startswith("2"), head
    return body


def test(kind, own):
    if kind == "echo":
        assert call("GET", "echo", own, own) == own, "the data of another client"
    elif kind in ("new", "receipt"):
        receipt = call("POST", "new", own)
        assert call("GET", "note", own) == "milk"
        assert receipt or kind == "new"
    elif kind == "add":
        assert call("POST", "add", own) == "1"
    elif kind == "job":
        call("POST", "job", own)
        assert any(time.sleep(1) or call("GET", "note", own) == "done" for _ in range(3))
    else:
        name, text = {"shared": ("one", own), "same": ("one", "milk")}.get(kind, (own, own))
        call("PUT", "note", name, text)
        assert text in call("GET", kind, name)


if sys.argv[1] == "serve":
    STARTED = time.time_ns()
    serve()
KEPT = "KEEP" in os.environ and connect()
test(sys.argv[1], f"1{os.urandom(4).hex()}")
