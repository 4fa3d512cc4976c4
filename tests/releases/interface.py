"""Lists what a `starling` program offers: routes, fields, headers, metrics, flags and settings."""

from __future__ import annotations

import json
import re
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster import Cluster, Response, run

BATCH = """{"ops": [{"put": {"bucket": "probe", "key": "batch-ID", "value": 1}},
    {"get": {"bucket": "probe", "key": "{ID}one"}}, {"get": {"bucket": "probe", "key": "{ID}two"}},
    {"get": {"bucket": "probe", "key": "none"}}]}"""

CONDITIONS = """{"ops": [{"get": {"bucket": "cas", "key": "{ID}one"}},
    {"put": {"bucket": "cas", "key": "batch-ID", "value": 1, "if_none_match": "*"}},
    {"delete": {"bucket": "cas", "key": "none", "if_match": "*"}}]}"""

# Requests besides the GET routes without parameters. Each round has keys with a new ID.
REQUESTS = [
    ("PUT", "/v1/kv/probe/%7BID%7Done?ttl=9000", "1"),
    ("GET", "/v1/kv/probe/%7BID%7Done", ""),
    ("PATCH", "/v1/kv/probe/%7BID%7Done?ttl=9999", ""),
    ("PUT", "/v1/kv/probe/%7BID%7Dtwo", "1"),
    ("PUT", "/v1/kv/probe/%7BID%7Dtwo?ttl=9000", "2"),
    ("GET", "/v1/kv/probe/%7BID%7Dtwo", ""),
    ("GET", "/v1/kv/probe?prefix=%7BID%7D", ""),
    ("GET", "/v1/kv/probe?prefix=%7BID%7D&limit=1", ""),
    ("GET", "/v1/kv/probe/none", ""),
    ("PUT", "/v1/kv/probe/malformed", "{"),
    ("POST", "/v1/batch", BATCH),
    ("GET", "/v1/cluster/where/probe/none", ""),
    ("GET", "/v1/cluster/copies/probe/%7BID%7Dtwo", ""),
    ("POST", "/v1/admin/repair", ""),
    ("PUT", "/v1/kv/cas/%7BID%7Done?ttl=9000", "1"),
    ("GET", "/v1/kv/cas/%7BID%7Done", ""),
    ("PATCH", "/v1/kv/cas/%7BID%7Done?ttl=9999", ""),
    ("GET", "/v1/kv/cas?prefix=%7BID%7D", ""),
    ("POST", "/v1/batch?r=quorum", CONDITIONS),
]

TRANSPORT_HEADERS = {"connection", "content-length", "date", "transfer-encoding"}

JSON_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array"}


def of_http(cluster: Cluster, paths: list[str]) -> set[str]:
    """What n1 documents, and what it responds to `REQUESTS` and to a GET of each of `paths`."""
    found = set(documented(cluster)) | set(metrics(cluster.send("GET", "/metrics").body))
    unique = uuid.uuid4().hex[:8]
    for method, path, body in REQUESTS + [("GET", path, "") for path in paths]:
        response = cluster.send(method, path.replace("ID", unique), body.replace("ID", unique))
        is_served = response.status < 400 or (path.startswith("/v1/kv") and method != "PATCH")
        if is_served:
            found.update(f"response {method} {path} {line}" for line in of_response(response))
    return found


def plain_routes(lines: set[str]) -> list[str]:
    """The paths of the GET routes among `lines` that have no parameter."""
    routes = (re.fullmatch(r"route GET (/(?:v1|health)[^{ ]*)", line) for line in lines)
    return sorted(route[1] for route in routes if route)


def documented(cluster: Cluster) -> Iterator[str]:
    document = json.loads(cluster.send("GET", "/openapi.json").body)
    components = document.get("components", {})
    for path, item in document["paths"].items():
        for method in item.keys() & {"get", "head", "put", "post", "patch", "delete"}:
            route = f"route {method.upper()} {path}"
            yield route
            for parameter in item.get("parameters", []) + item[method].get("parameters", []):
                if "$ref" in parameter:
                    parameter = components["parameters"][parameter["$ref"].split("/")[-1]]
                yield f"{route} {parameter['in']} {parameter['name'].lower()}"
    for name, schema in components.get("schemas", {}).items():
        yield from properties(f"schema {name} ", schema)


def properties(path: str, schema: dict[str, Any]) -> Iterator[str]:
    for name, inner in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from properties(f"{path}.{name}", inner)
    if "items" in schema:
        yield from properties(f"{path}[]", schema["items"])


def of_response(response: Response) -> Iterator[str]:
    yield f"status {response.status}"
    yield from (f"header {name}" for name in response.headers.keys() - TRANSPORT_HEADERS)
    if response.body and "json" in response.headers.get("content-type", ""):
        yield from fields("field ", json.loads(response.body))


def fields(path: str, value: object) -> Iterator[str]:
    """Each field by itself, and with its type unless it is null or an object."""
    if isinstance(value, list):
        for element in value:
            yield from fields(f"{path}[]", element)
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield f"{path}.{name}"
            if type(inner) in JSON_TYPES:
                yield f"{path}.{name} {JSON_TYPES[type(inner)]}"
            yield from fields(f"{path}.{name}", inner)


def metrics(text: str) -> Iterator[str]:
    families = re.findall(r"^# TYPE (\w+)", text, re.MULTILINE)
    assert len(families) == len(set(families)), "OpenMetrics forbids two families of one name"
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", text, re.MULTILINE):
        yield f"metric {name}"
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            is_fixed = label in {"direction", "op", "reason", "result", "state"}
            yield f"metric {name} {label}={value}" if is_fixed else f"metric {name} {label}"


def commands(program: Path, *command: str) -> Iterator[str]:
    """`command` and all commands below it."""
    yield " ".join(command)
    listed = run(program, *command, "--help").partition("Commands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  (?!help )(\S+)", listed, re.MULTILINE):
        yield from commands(program, *command, name)


def flags(program: Path, command: str) -> Iterator[str]:
    """The flags in the help of a command, with their visible aliases."""
    text = run(program, *command.split(), "--help")
    for place in re.findall(r"^ {2,6}(?:-\w, )?--[\w-]+|\[alias[^]]*]", text, re.MULTILINE):
        yield from (f"flag {command}: {flag}" for flag in re.findall(r" (-[\w-]+)", place))


def settings_of_example(example: str) -> Iterator[str]:
    """What looks like a setting in `config --example`. Some comments do too."""
    section = ""
    for indent, name, value in re.findall(r"^( *)(?:# +)?(\w+):(.*)", example, re.MULTILINE):
        if value:
            yield f"{section}.{name}" if indent else name
        else:
            section = name


def known_settings(program: Path, folder: Path, settings: list[str]) -> Iterator[str]:
    """The `settings` that the program knows: it says what it allows there, given a wrong value."""
    file = folder / "setting.json"
    for setting in settings:
        section, _, name = setting.rpartition(".")
        wrong = {name: {"wrong": 1}}
        shapes: dict[str, object] = {"members": [wrong], "buckets": {"any": wrong}}
        file.write_text(json.dumps({section: shapes.get(section, wrong)} if section else wrong))
        errors = run(program, "config", "--check", file, check=False)
        if re.search(rf"\b{name}: (found a [^;]*; )?allowed:", errors):
            yield f"setting {setting}"
    file.unlink(missing_ok=True)
