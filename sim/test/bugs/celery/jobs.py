"""A job that puts a value into a set. As a program, this is the client that sends such jobs."""

import json
import sys

import celery
import kombu.exceptions
import redis

app = celery.Celery("jobs", broker="redis://redis")
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    broker_transport_options={"visibility_timeout": 10},
)
store = redis.Redis("redis", socket_timeout=3, decode_responses=True)


def put(value: str) -> None:
    store.sadd("done", value)


job = app.task(
    put, name="put", autoretry_for=[redis.RedisError], max_retries=None, default_retry_delay=1
)

if __name__ == "__main__":
    for op in map(json.loads, sys.stdin):
        try:
            value = job.delay(op["value"]).id if op["op"] == "add" else list(store.smembers("done"))
            print(json.dumps({"status": "ok", "value": value}))
        except (redis.RedisError, kombu.exceptions.OperationalError) as error:
            print(json.dumps({"status": "unknown", "error": str(error)}))
