services:
  queue:
    image: queue:${TAG}
    environment: [TAG]
    volumes: ["./conf:/conf:ro"]
