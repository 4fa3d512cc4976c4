# A benchmark of forks and of mapped files: see sim/docs/guest-kernel.md.
services:
  app:
    pre_start:
      - command: /usr/bin/python3 costs.py ${WORK:-forks 250}
    command: sleep infinity
faults: [none]
