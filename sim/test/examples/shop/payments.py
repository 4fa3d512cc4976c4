"""Stands in for a payment provider. It charges each order once, however often it is asked."""

from pathlib import Path

import web

CHARGES = Path("/data")


def handle(_path: str, order: str | None) -> bool | list[str]:
    if order is None:
        return [file.stem for file in CHARGES.glob("*.charge")]
    (CHARGES / f"{order}.charge").touch()
    return True


web.serve(handle)
