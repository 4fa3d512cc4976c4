# Frozen: a service that users of 76adc232 explore.
services:
  app:
    command: python3 -S app.py
    environment: { FORGETS: "${FORGETS:-no}" }
    ready: 8080
    repeatable: [GET /save]

scripts:
  tests: python3 -S app.py save
  audit: { command: python3 -S app.py check, explore: false }

mutants:
  forgets: { FORGETS: "yes" }

faults: [power_loss, requests]
duration: 20s
