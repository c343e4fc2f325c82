"""Runs examples/digits.toml, and takes the manual's screenshots of its dashboard.

Needs Playwright's Python package, and `wallaby` and `chromium` on PATH.
"""

import argparse
import shutil
import subprocess
import tempfile
from pathlib import Path

from playwright.sync_api import sync_playwright

ROOT = Path(__file__).resolve().parents[2]
ALL_DRAWN = "() => root.dataset.figures && root.dataset.drawn === root.dataset.figures"


def capture(url: str, out: Path) -> None:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1280, "height": 940})
        page.set_default_timeout(120_000)
        page.goto(url)
        page.get_by_role("link", name="digits-1").click()
        tab = page.get_by_text("Analysis", exact=True)
        tab.wait_for()
        page.wait_for_function(ALL_DRAWN)
        page.mouse.move(0, 0)
        page.screenshot(path=out / "dashboard.png")
        tab.click()
        tab.evaluate("tab => tab.scrollIntoView()")
        page.mouse.move(0, 0)
        page.wait_for_function(ALL_DRAWN)
        page.screenshot(path=out / "analysis.png")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--out", type=Path, default=ROOT / "docs/images")
    out = parser.parse_args().out
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "examples").symlink_to(ROOT / "examples")
        subprocess.run(["wallaby", "run", "examples/digits.toml", "--quiet"], cwd=folder, check=True)
        with subprocess.Popen(["wallaby", "ui", "--no-open"], cwd=folder, stdout=subprocess.PIPE, text=True) as ui:
            try:
                assert ui.stdout
                capture(ui.stdout.readline().strip(), out)
            finally:
                ui.terminate()


if __name__ == "__main__":
    main()
