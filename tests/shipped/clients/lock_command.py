"""The operations of a lock, with `starling lock`. Its command runs until the release."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

HOLD = "trap 'echo lost; exit' TERM; echo $FENCING_TOKEN; read -r line; true"
UNAVAILABLE, BUSY, LOST = 3, 4, 75
held, watchers = {}, ThreadPoolExecutor()


def lost_after_ms(process: subprocess.Popen[bytes], since: float) -> int | None:
    return int((time.monotonic() - since) * 1000) if process.stdout.readline() else None


def acquire(op: dict) -> dict:
    options = f"--node {os.environ['URLS']} --ttl {op['lease_ms'] // 1000} --wait {op['id'] % 3}"
    words = [*f"starling lock linearizable lock {options} -- sh -c".split(), HOLD]
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    if (token := process.stdout.readline().strip()).isdigit():
        held[op["owner"]] = process, watchers.submit(lost_after_ms, process, time.monotonic())
        return {"status": "ok", "value": int(token)}
    assert process.wait() in (UNAVAILABLE, BUSY, LOST), process
    return {"status": "ok" if process.returncode == BUSY else "failed", "value": False}


def release(op: dict) -> dict:
    if op["owner"] not in held:
        return {"status": "ok"}
    process, loss = held.pop(op["owner"])
    process.stdin.close()
    assert process.wait() == LOST or (process.returncode, loss.result()) == (0, None), process
    return {"status": "ok", "value": {"lost_after_ms": loss.result()}}


for op in map(json.loads, sys.stdin):
    print(json.dumps(acquire(op) if op["op"] == "acquire" else release(op)))
