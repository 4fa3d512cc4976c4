services:
  base:
    build: { context: ./app, args: [A=base, B=base] }
    environment: { FROM_BASE: base, KEPT: "${TAG:-unset}" }
    env_file: .env
    volumes: ["./conf:/conf:ro"]
  middle: { extends: base, working_dir: /srv }
