"""Becomes the client in one language, by the number of its machine. All share their keys.

A register is in the linearizable bucket. A set and a counter are spread over three places, and a
read adds those up:

| place | set | counter |
|---|---|---|
| 0 | a merge, in `siblings` | the same |
| 1 | a merge, in `linearizable` | the same |
| 2 | a key for each element, in `lww` | compare-and-set, in `linearizable` |

Each element also goes into the set `cleared`, slowly enough for `delete.py` to come in between.
"""

import os
import random
import socket
import sys

from store import AUTHORITY, HAS_TLS, MEMBERS, url

COMMANDS = [
    [sys.executable, "-S", "clients/in_python.py"],
    ["node", "clients/in_typescript.mjs"],
    ["shipped-client"],
]
if os.environ["MODEL"] == "lock":
    COMMANDS.append([sys.executable, "-S", "clients/lock_command.py"])

number = int("".join(filter(str.isdigit, socket.gethostname())) or 0)
command = COMMANDS[number % len(COMMANDS)]
os.environ["URLS"] = url(*random.sample(MEMBERS, random.choice([1, len(MEMBERS)])))
if "THROUGH" in os.environ:
    os.environ["URLS"] = url(os.environ["THROUGH"])
if HAS_TLS:
    os.environ["NODE_EXTRA_CA_CERTS"] = AUTHORITY
print("runs", command[-1], "at", os.environ["URLS"])
os.execvp(command[0], command)
