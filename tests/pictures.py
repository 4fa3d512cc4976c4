#!/usr/bin/env python3
"""Takes the screenshots of the manual: a node's web page, two reports, and a search.

Needs `chromium` on PATH, and `pip install playwright`.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from playwright.sync_api import Page, sync_playwright

ROOT = Path(__file__).resolve().parent.parent
WIDTH = 1000


def save(page: Page, last: str, file: str) -> None:
    """Saves the page from its top to the end of the element that `last` selects."""
    bottom = page.locator(last).evaluate("e => e.getBoundingClientRect().bottom + scrollY")
    page.screenshot(
        path=ROOT / file,
        full_page=True,
        clip={"x": 0, "y": 0, "width": WIDTH, "height": bottom + 12},
    )
    print(file)


def node_page(page: Page, starling: list[str], port: int) -> None:
    """Starts a cluster, writes the README's siblings, and looks them up on the web page."""
    with tempfile.TemporaryDirectory() as folder:
        command = [*starling, "dev", "--dir", folder, "--port", str(port)]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as dev:
            try:
                if not any(line.startswith("Ctrl-C") for line in dev.stdout or []):
                    sys.exit("the cluster did not start")
                url = f"http://127.0.0.1:{port}"
                for value in ['["milk"]', '["eggs"]']:
                    page.request.put(
                        f"{url}/v1/kv/cart/7?w=all", data=value, fail_on_status_code=True
                    )
                page.goto(url)
                page.wait_for_selector("#verdict.well")
                page.fill("#bucket", "cart")
                page.fill("#key", "7")
                page.click("#find button")
                page.wait_for_selector("#copies .card")
                save(page, "#copies", "node/docs/page.png")
            finally:
                dev.terminate()


def report_page(page: Page, report: Path | None) -> None:
    """Opens a report, by default a new one of the demo."""
    if report is None:
        subprocess.run(["cargo", "sim", "demo"], cwd=ROOT, check=True)
        report = ROOT / "target/sim-failures/demo.html"
    page.goto(report.resolve().as_uri())
    page.wait_for_selector("html[data-state=ready]")
    save(page, "ol.life", "sim/docs/report.png")


def bug_page(page: Page) -> None:
    """Opens the report of a published bug. `sim/test/bugs/run.py etcd-early-ack` must have run."""
    folder = ROOT / "sim/test/bugs/etcd-early-ack"
    subprocess.run(["cargo", "starling-test", "-f", folder, "report", "1"], cwd=ROOT, check=False)
    page.goto((folder / "target/sim-failures/1.html").as_uri())
    page.wait_for_selector("html[data-state=ready]")
    save(page, "ol.counterexample", "sim/docs/etcd.png")


def explore_page(page: Page) -> None:
    """Explores the shop with a mistake. It needs the packages that its starling.yml names."""
    folder = ROOT / "sim/test/examples/shop"
    command = ["cargo", "starling-test", "-f", str(folder), "explore", "--mutant", "claims-first"]
    subprocess.run(command, cwd=ROOT, check=False)
    page.goto((folder / "target/sim-failures/explore.html").as_uri())
    page.locator("li.wrong").first.evaluate("e => e.scrollIntoView({block: 'center'})")
    page.locator("ol.sequence").screenshot(path=ROOT / "sim/docs/explore.png")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--starling", type=Path, help="a built program, in place of `cargo node`")
    parser.add_argument("--report", type=Path, help="a report, in place of `cargo sim demo`")
    parser.add_argument("--port", type=int, default=8001, help="HTTP port of the first node")
    args = parser.parse_args()
    starling = [str(args.starling.resolve())] if args.starling else ["cargo", "node"]
    chromium = shutil.which("chromium") or sys.exit("chromium is not on PATH")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium)
        page = browser.new_page(viewport={"width": WIDTH, "height": 800})
        node_page(page, starling, args.port)
        report_page(page, args.report)
        bug_page(page)
        explore_page(page)


if __name__ == "__main__":
    main()
