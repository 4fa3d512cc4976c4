#!/usr/bin/env python3
"""Sweeps each published bug until it shows, and then its control on the same seeds."""

import argparse
import contextlib
import ctypes
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
PROGRAM = HERE.parents[2] / "target/sim/sim/starling-test"
CPU_SECONDS_MAX = 600
CONTROL_SEEDS_MIN = 20
SEEDS_AT_ONCE = 16
EXPLORE_TIME = "2m"
PR_SET_CHILD_SUBREAPER = 36


def setting(name: str, key: str) -> str:
    found = re.search(f"^x-{key}: (.*)", (HERE / name / "starling.yml").read_text(), re.MULTILINE)
    return found[1] if found else ""


def cpu_seconds() -> float:
    """Of all runs so far. Those that a search has killed become our children, and count too."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    times = os.times()
    return times.children_user + times.children_system


def run(name: str, words: list[str], variables: dict[str, str]) -> list[Any]:
    """Returns the groups of failures of a sweep. Its output goes to target/sweep.log."""
    result, log = HERE / name / "target/sweep.json", HERE / name / "target/sweep.log"
    result.unlink(missing_ok=True)
    with log.open("w") as output:
        command = [str(PROGRAM), "-f", str(HERE / name), *words, "--json", str(result)]
        environment = os.environ | variables
        subprocess.run(command, env=environment, stdout=output, stderr=output, check=False)
    if not result.exists():
        raise RuntimeError(log.read_text())
    return list(json.loads(result.read_text())["groups"])


def find(name: str) -> int | None:
    """A seed that fails with the reported symptom."""
    started, first = cpu_seconds(), 1
    while cpu_seconds() - started < CPU_SECONDS_MAX:
        end = first - first % SEEDS_AT_ONCE + SEEDS_AT_ONCE
        groups = run(name, ["sweep", "-j1", "--seeds", f"{first}..{end}"], {})
        first = end
        # A few seeds may have tested nothing.
        for group in (group for group in groups if group["runs"][0]["run"] != "sweep"):
            seed = int(group["runs"][0]["run"])
            if re.search(setting(name, "symptom"), group["explanation"]):
                print(f"{name}: found at seed {seed}, in {cpu_seconds() - started:.0f} CPU s")
                return seed
            print(f"{name}: seed {seed} fails otherwise: {group['fingerprint']}")
            first = seed + 1
    print(f"{name}: missed in {first - 1} seeds")
    return None


def explore(name: str) -> None:
    """Says if `explore` finds the reported symptom, and how soon."""
    result = HERE / name / "target/explore.xml"
    command = [str(PROGRAM), "-f", str(HERE / name), "explore", "-j1", "--junit", str(result)]
    command += ["--time-budget", EXPLORE_TIME]
    # After another failure, it must search again without stopping.
    for flags in [["--fail-fast"], []]:
        started = cpu_seconds()
        result.unlink(missing_ok=True)
        ended = subprocess.run(command + flags, capture_output=True, text=True, check=False)
        if not result.exists():
            raise RuntimeError(ended.stdout + ended.stderr)
        failures = ElementTree.parse(result).iter("failure")
        is_found = any(re.search(setting(name, "symptom"), one.text or "") for one in failures)
        if is_found or not ended.returncode:
            break
    verdict, seconds = "finds" if is_found else "misses", cpu_seconds() - started
    print(f"{name}: explore {verdict} it in {seconds:.0f} CPU s: {ended.stdout.splitlines()[-1]}")


def check(name: str, also_explores: bool) -> bool:
    (HERE / name / "target").mkdir(exist_ok=True)
    subprocess.run(setting(name, "set-up"), shell=True, cwd=HERE / name, check=True)
    doctor = [str(PROGRAM), "-f", str(HERE / name), "doctor"]
    result = subprocess.run(doctor, capture_output=True, text=True, check=False)
    if result.returncode:
        raise RuntimeError(result.stdout + result.stderr)
    # These plans guard the simulator against false findings.
    failures = run(name, ["corpus"], {}) if (HERE / name / "seeds").is_dir() else []
    if also_explores:
        explore(name)
    seed = find(name)
    if seed is None:
        return False
    print(f"{name}: to see why: cargo starling-test -f sim/test/bugs/{name} report {seed}")
    count = max(seed, CONTROL_SEEDS_MIN)
    control = run(name, ["sweep", "--seeds", f"1..{count + 1}"], {"CONTROL": "1"})
    print(f"{name}: the control {'fails within' if control else 'passes'} {count} seeds")
    for group in failures + control:
        print(group["runs"][0]["run"], group["explanation"])
    return not failures + control


def main() -> None:
    known = sorted(file.parent.name for file in HERE.glob("*/starling.yml"))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="folders; default: all but the misses")
    parser.add_argument("--explore", action="store_true", help="also time `explore` on each")
    arguments = parser.parse_args()
    names = [Path(name).name for name in arguments.names]
    for name in set(names) - set(known):
        parser.error(f"there is no bug {name!r}: use {', '.join(known)}")
    os.environ.pop("CONTROL", None)
    build = ["cargo", "--quiet", "starling-test", "--help"]
    subprocess.run(build, cwd=HERE.parents[2], stdout=subprocess.DEVNULL, check=True)
    failed = []
    for name in names or [name for name in known if not setting(name, "missed")]:
        try:
            failed += [] if check(name, arguments.explore) else [name]
        except (subprocess.CalledProcessError, RuntimeError) as error:
            print(f"{name}: cannot run. sim/docs/published-bugs.md names the packages.\n{error}")
            failed.append(name)
        sys.stdout.flush()
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
