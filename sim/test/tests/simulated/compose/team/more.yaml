services:
  queue: { stop_signal: SIGINT }
