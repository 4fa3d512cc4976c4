# Frozen: deploys of a Compose service, as users of 122a719f describe them.
include: compose.yaml

services:
  app:
    upgrade:
      environment: { VERSION: 2 }
      migration: "true"

mutants:
  forgets: { FORGETS: "yes" }

faults: [rollback, power_loss]
duration: 20s
