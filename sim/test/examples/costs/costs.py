"""Work whose cost must not follow the size of memory. Usage: costs.py forks|syncs|fills MIB"""

import mmap
import os
import sys
import tempfile


def forks(size: int) -> None:
    heap = [bytearray(b"x") * 1000 for _ in range(size // 1000)]
    for number in range(20):
        child = os.fork()
        heap[number][0] = 0
        if child == 0:
            os._exit(0)
        os.wait()


def syncs(size: int, filled: int = 0) -> None:
    with tempfile.TemporaryFile() as file:
        file.truncate(size)
        mapping = mmap.mmap(file.fileno(), size)
        mapping.write(b"x" * filled)
        for number in range(200):
            mapping[number * size // 200] = 1
            mapping.flush()


def fills(size: int) -> None:
    syncs(size, size)


{"forks": forks, "syncs": syncs, "fills": fills}[sys.argv[1]](int(sys.argv[2]) << 20)
