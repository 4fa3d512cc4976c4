# A counter in ASP.NET Core. The mutant does not sync its file.
# Build it first: dotnet build -c Release --artifacts-path target --disable-build-servers
services:
  app:
    command: dotnet target/bin/counter/release/counter.dll --urls http://0.0.0.0:8080
    environment:
      SYNC: ${SYNC:-yes}

workload:
  model: counter
  strict: true
  protocol: http
  target: app:8080
  requests:
    read: GET /
    add: POST /?amount={{amount}}
  rate: 5

mutants:
  no-sync: { SYNC: "no" }
