# Frozen: what bundle.tar.gz was packed from, with TOKEN=packed.
services:
  app: { command: ./app, environment: [TOKEN] }

faults: none
