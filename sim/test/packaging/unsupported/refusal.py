"""A build backend that builds nothing, and points to the manual."""

from pathlib import Path
from typing import NoReturn


def build_wheel(*_arguments: object, **_options: object) -> NoReturn:
    raise SystemExit(Path(__file__).with_name("message.txt").read_text())


build_sdist = build_wheel
