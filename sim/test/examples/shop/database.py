"""Connections to PostgreSQL, in a pool."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg2  # type: ignore[import-untyped]

# Neither end may wait forever for one that has fallen silent.
SETTINGS = """host=db dbname=postgres connect_timeout=2 tcp_user_timeout=4000
    keepalives_idle=2 keepalives_interval=1 keepalives_count=2
    options='-c idle_in_transaction_session_timeout=4s'"""
IDLE: list[Any] = []
Error = psycopg2.Error


@contextmanager
def cursor() -> Iterator[Any]:
    """Each statement commits by itself, unless BEGIN comes before it."""
    try:
        connection = IDLE.pop()
    except IndexError:
        connection = psycopg2.connect(SETTINGS)
        connection.autocommit = True
    try:
        yield connection.cursor()
    except Error:
        connection.close()
        raise
    IDLE.append(connection)


def query(statement: str, *values: str) -> list[Any]:
    with cursor() as own:
        own.execute(statement, values)
        return list(own) if own.description else []
