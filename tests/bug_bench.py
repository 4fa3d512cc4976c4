#!/usr/bin/env python3
"""Measures the CPU time that sweeps need for hard bugs: see sim/docs/mutation-testing.md."""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from statistics import geometric_mean

ROOT = Path(__file__).resolve().parents[1]
BUGS = ROOT / "sim/test/bugs"
OUTPUT = ROOT / "target/bug-bench"

# All are planted at once, so each needs a symptom that the others lack.
MUTANTS = {
    "any-command-is-sent-twice": r"\[linearizability\] register",
    "dead-replica-stands-for-its-datacenter": r"compare-before-verify\].* the datacenter of",
    "forgotten-proxy-stays-out": r"after healing, n\d+ lists \d+ members",
    "idle-peer-is-not-connected": r"may-stop-refusal\]",
    "lone-reply-needs-no-witness": r"stale-read/not-found\]|strict read #\d+ asked 1 of",
    "lost-write-is-forwarded-again": r"one-write-per-request\]",
    "may-stop-ignores-full-disks": r"may-stop-full-disk\]",
    "old-hint-ends-as-a-hint": r"\[hinted-handoff\].* must be on",
    "one-node-acks-twice": r"acks-are-stored\].* they come from",
    "plan-hides-lost-partitions": r"claimed-loss\]",
    "resize-acks-unsent-hints": r"acks-are-stored\].* had kept one",
    "tombstone-is-collected-too-early": r"confirm-before-collect\]",
}
PUBLISHED = ["postgresql", "zookeeper-snapshot"]
NAMES = [*MUTANTS, *PUBLISHED]
HALVES = {"tuning": NAMES[0::2], "held out": NAMES[1::2]}


def build(alias: str, program: str) -> str:
    command = ["cargo", "--quiet", alias, "--help"]
    subprocess.run(command, cwd=ROOT, stdout=subprocess.DEVNULL, check=True)
    return str(ROOT / "target/sim/sim" / program)


def sweep(name: str, command: list[str], symptoms: dict[str, str]) -> dict[str, tuple[int, float]]:
    """For each bug: the runs that have found it, and the CPU seconds of the whole sweep."""
    log, before = OUTPUT / f"{name}.log", sum(os.times()[2:4])
    with log.open("w") as output:
        command = [*command, "--keep-going", "-v", "--failures", str(OUTPUT / name)]
        subprocess.run(command, stdout=output, stderr=output, check=False)
    seconds, text = sum(os.times()[2:4]) - before, log.read_text(errors="replace")
    runs = re.search(r"^runs +(\d+)", text, re.MULTILINE)
    if not runs:
        sys.exit(f"{name} cannot run. sim/docs/published-bugs.md names the packages.\n{text}")
    failures = re.findall(r"^FAILED  (\d+) (.*?)^  again", text, re.MULTILINE | re.DOTALL)
    finds = {
        bug: {seed for seed, words in failures if re.search(symptom, words)}
        for bug, symptom in symptoms.items()
    }
    others = sorted({seed for seed, _ in failures}.difference(*finds.values()))
    print(f"{name}: {runs[1]} seeds, {seconds:.0f} CPU s; other failures:", *others or ["none"])
    return {bug: (len(seeds), seconds) for bug, seeds in finds.items()}


def print_table(results: dict[str, tuple[int, float]]) -> None:
    print("\n| bug | finds | CPU s for each |\n|---|---|---|")
    for half, names in HALVES.items():
        costs = []
        for name in (name for name in names if name in results):
            finds, seconds = results[name]
            costs.append(seconds / max(finds, 0.5))
            print(f"| `{name}` | {finds} | {costs[-1]:.0f} |")
        print(f"| **{half}**, geometric mean | | {geometric_mean(costs):.0f} |")
    print("\nA miss counts as half a find.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=15, help="of all parts, on two cores")
    parser.add_argument("--base", type=int, default=100_001, help="the first seed")
    parser.add_argument("--only", choices=["mutants", "published"])
    parser.add_argument("--sim", help="another build of starling-sim")
    parser.add_argument("--test", help="another build of starling-test")
    parser.add_argument("--sim-flags", default="", help="such as --sim-flags=--dense")
    parser.add_argument("--test-flags", default="--branches 8", help="default: %(default)s")
    options = parser.parse_args()
    if options.minutes < 1:
        parser.error("--minutes must be at least 1")
    for program in filter(None, [options.sim, options.test]):
        if not os.access(program, os.X_OK):
            parser.error(f"there is no program {program}")
    os.environ.pop("CONTROL", None)
    OUTPUT.mkdir(parents=True, exist_ok=True)
    common = ["sweep", "-j2", f"--base={options.base}", "--count=1000000", "--time-budget"]
    results: dict[str, tuple[int, float]] = {}
    if options.only != "published":
        command = [options.sim or build("sim", "starling-sim"), *common, f"{40 * options.minutes}s"]
        flags = ["--search=main", "--mutant", ",".join(MUTANTS), *shlex.split(options.sim_flags)]
        results |= sweep("mutants", command + flags, MUTANTS)
    for name in PUBLISHED if options.only != "mutants" else []:
        file = BUGS / name / "starling.yml"
        symptom = re.findall("^x-symptom: (.*)", file.read_text(), re.MULTILINE)[0]
        command = [options.test or build("starling-test", "starling-test"), "-f", str(file)]
        flags = [*common, f"{9 * options.minutes}s", *shlex.split(options.test_flags)]
        results |= sweep(name, command + flags, {name: symptom})
    print_table(results)


if __name__ == "__main__":
    main()
