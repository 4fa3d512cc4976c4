"""The programs of the tests of `explore`: an app that books each payment here and at a bank."""

import _thread
import os
import socket
import sys
import time

BUG = os.environ.get("BUG")
BOOKING = _thread.allocate_lock()


def call(host, line, timeout=3):
    with socket.create_connection((host, 80), timeout) as peer:
        peer.sendall(f"{line} HTTP/1.0\r\n".encode())
        peer.sendall(b"\r\n")
        head, body = peer.makefile().read().split("\n\n")
    if " 200 " not in head and BUG != "ignores-status":
        raise ValueError(head)
    return body


def serve(handle, has_threads):
    def respond(peer):
        with peer, peer.makefile() as lines:
            method, path, _ = lines.readline().split()
            lines.readline()
            peer.sendall(f"HTTP/1.0 200 OK\r\n\r\n{handle(method, path[5:])}".encode())

    listener = socket.create_server(("", 80))
    while True:
        peer = listener.accept()[0]
        try:
            _thread.start_new_thread(respond, (peer,)) if has_threads else respond(peer)
        except (OSError, ValueError) as error:
            print(error)


def bank(method, payment):
    if method == "POST":
        open(f"/data/{payment}", "w").close()
    return " ".join(os.listdir("/data"))


def booked():
    return open("/data/all").read().split() if os.path.exists("/data/all") else []


def book(payment):
    known = booked()
    if payment not in known or BUG == "books-twice":
        with open(f"/data/{payment}", "w") as file:
            print(*known, payment, file=file, flush=True)
            os.fsync(file)
        os.rename(f"/data/{payment}", "/data/all")
        if BUG != "no-sync":
            os.fsync(os.open("/data", os.O_RDONLY))


def pay(payment):
    for attempt in range(2 if BUG == "tries-twice" else 99):
        try:
            key = f"{payment}{attempt}" if BUG == "new-key" and attempt else payment
            return call("bank", f"POST /pay/{key}", None if BUG == "no-timeout" else 1)
        except (OSError, ValueError):
            time.sleep(1.5)


def app(method, payment):
    if method == "GET":
        return " ".join(booked())
    with _thread.allocate_lock() if BUG == "no-lock" else BOOKING:
        book(payment)
    return pay(payment)


if sys.argv[1] == "bank":
    serve(bank, has_threads=False)
elif sys.argv[1] == "app":
    for unfinished in [] if BUG == "forgets" else booked():
        pay(unfinished)
    serve(app, has_threads=BUG != "one-thread")
elif sys.argv[1] == "test":
    call("app", f"POST /pay/1{os.urandom(4).hex()}")
else:
    ours, theirs = (call(host, "GET /pay/").split() for host in ["app", "bank"])
    assert len(ours) == len(set(ours)), "booked twice"
    assert set(ours) <= set(theirs), "not paid"
    assert set(theirs) <= set(ours), "not booked"
