"""Uses a queue of RabbitMQ, one operation for each line of stdin."""

import json
import sys
from functools import cache
from typing import Any

import pika  # type: ignore

# The delivery tags of the current connection, by message.
TAGS: dict[str, int] = {}


@cache
def connect() -> Any:
    TAGS.clear()
    parameters = pika.ConnectionParameters("broker", socket_timeout=2, stack_timeout=3)
    channel = pika.BlockingConnection(parameters).channel()
    channel.queue_declare("jobs", durable=True, arguments={"x-queue-type": "quorum"})
    channel.confirm_delivery()
    return channel


def perform(op: dict[str, str]) -> dict[str, str]:
    channel = connect()
    if op["op"] == "enqueue":
        channel.basic_publish("", "jobs", op["value"], mandatory=True)
    elif op["op"] == "dequeue":
        method, _, body = channel.basic_get("jobs")
        if method:
            TAGS[body.decode()] = method.delivery_tag
            return {"status": "ok", "value": body.decode()}
    elif op["value"] in TAGS:
        channel.basic_ack(TAGS.pop(op["value"]))
    else:
        return {"status": "failed"}
    return {"status": "ok"}


for line in sys.stdin:
    try:
        print(json.dumps({"value": None, **perform(json.loads(line))}))
    except Exception as error:  # The errors of pika have no common class.
        connect.cache_clear()
        print(json.dumps({"status": "unknown", "error": repr(error)}))
