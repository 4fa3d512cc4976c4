# A counter behind rustls with its default features, and a client on Python's OpenSSL.
# Build it first: cargo build --target-dir target
services:
  server:
    pre_start:
      - command: >
          openssl req -x509 -noenc -subj /CN=server -newkey ed25519
          -keyout /data/key.pem -out /data/certificate.pem
    command: target/debug/tls-counter

workload:
  model: counter
  command: [/usr/bin/python3, client.py]
  target: server:8443
  clients: 2
  rate: 3
