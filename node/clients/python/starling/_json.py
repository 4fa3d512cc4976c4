"""JSON that survives a read and a write.

A node stores any JSON text. The module `json` rounds long numbers, cannot write them back, and
fails at deep nesting. Here numbers keep their digits, and nothing recurses without a fallback.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]|[^][{}\s,:]+')


class JsonNumber(float):
    """A number that a `float` would change, such as `0.1234567890123456789` or `1e400`.

    It is printed and written with all its digits. Arithmetic uses the nearest float; for exact
    arithmetic take `Decimal(number.text)`.
    """

    def __init__(self, text: str) -> None:
        if not _NUMBER.fullmatch(text):
            raise ValueError(f"{text!r} is not a JSON number")
        self.text = text
        """The number as it is stored."""

    def __repr__(self) -> str:
        return self.text


def loads(text: str) -> Any:
    """Parses a response of a node."""
    try:
        return _DECODER.decode(text)
    except RecursionError:
        return _loads_deep(text)


def dumps(value: Any) -> str:
    """Returns compact JSON. Raises `ValueError` or `TypeError` for what JSON cannot express."""
    parts: list[str] = []
    # The open containers by their `id`, innermost last.
    path: dict[int, Iterator[Any]] = {0: iter([value])}
    while path:
        for item in next(reversed(path.values())):
            if isinstance(item, (dict, list, tuple)):
                if id(item) in path:
                    raise ValueError("the value contains itself")
                path[id(item)] = _members(item, parts)
                break
            parts.append(item.text if isinstance(item, JsonNumber) else _ENCODER.encode(item))
        else:
            path.popitem()
    # UTF-8 has no lone surrogates. Python's escape for one is also that of JSON.
    return "".join(parts).encode(errors="backslashreplace").decode()


def _members(container: Any, parts: list[str]) -> Iterator[Any]:
    """Yields the values in a container, and appends what stands around them to `parts`."""
    if isinstance(container, dict):
        # As `json` does, this turns the name 1 into "1".
        names = json.loads(_ENCODER.encode(dict.fromkeys(container)))
        if len(names) < len(container):
            raise ValueError('two keys of a dict have the same name in JSON, such as 1 and "1"')
        parts.append("{")
        for index, (name, item) in enumerate(zip(names, container.values())):
            parts.append(f"{',' if index else ''}{_ENCODER.encode(name)}:")
            yield item
        parts.append("}")
    else:
        parts.append("[")
        for index, item in enumerate(container):
            parts.append("," if index else "")
            yield item
        parts.append("]")


def _loads_deep(text: str) -> Any:
    """Parses without recursion. It skips commas and colons, which the node has checked."""
    path: list[list[Any]] = [[]]
    for match in _TOKEN.finditer(text):
        token = match.group()
        if token in ("[", "{"):
            path.append([])
        elif token in ("]", "}") and len(path) > 1:
            items = path.pop()
            path[-1].append(items if token == "]" else dict(zip(items[::2], items[1::2])))
        else:
            path[-1].append(_DECODER.decode(token))
    if len(path) != 1 or len(path[0]) != 1:
        raise json.JSONDecodeError("Unbalanced brackets", text, len(text))
    return path[0][0]


def _parse_int(text: str) -> float:
    try:
        return JsonNumber(text) if text == "-0" else int(text)
    except ValueError:
        # Python limits the digits of an integer in text.
        return JsonNumber(text)


def _parse_float(text: str) -> float:
    number = float(text)
    # Rounding to the nearest float cannot change the exponent and keep the digits.
    return number if _digits(repr(number)) == _digits(text) else JsonNumber(text)


def _digits(number: str) -> str:
    return number.lower().partition("e")[0].replace(".", "").strip("-0")


_DECODER = json.JSONDecoder(parse_int=_parse_int, parse_float=_parse_float)
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False)
