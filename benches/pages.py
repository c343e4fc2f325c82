"""How soon a browser shows a study of any size, and what it loads for that.

The runs come from `WALLABY_RUNS=/tmp/runs cargo test --release --test end_to_end runs_of_all_sizes -- --ignored`.

    python benches/pages.py /tmp/runs

Needs Playwright, Chromium and `wallaby` in the path. Each study has a server of its own: the first time it
has to read the journal.
"""

import contextlib
import functools
import pathlib
import shutil
import subprocess
import sys

from playwright.sync_api import sync_playwright

# The page notes when it shows the ranking, and when it has drawn the first figure.
NOTES = """
window.noted = {};
const look = () => {
  if (document.querySelector("#ranking tbody tr")) noted.ranking ??= performance.now();
  if (Number(document.documentElement.dataset.drawn)) noted.figure ??= performance.now();
  if (!noted.figure) requestAnimationFrame(look);
};
requestAnimationFrame(look);
"""


def opened(browser, address):
    """Milliseconds until anything, the ranking and the first figure are there, and bytes that came."""
    page = browser.new_page(viewport={"width": 1280, "height": 900})
    page.add_init_script(NOTES)
    wire = page.context.new_cdp_session(page)
    sizes = []
    wire.on("Network.loadingFinished", lambda told: sizes.append(told["encodedDataLength"]))
    wire.send("Network.enable")
    # The start of the browser is not measured.
    page.wait_for_timeout(3000)
    page.goto(address(), wait_until="commit")
    page.wait_for_selector("html:not([data-drawn='0'])[data-figures]", state="attached", timeout=120_000)
    page.wait_for_timeout(500)
    noted = page.evaluate("noted")
    paint = page.evaluate("performance.getEntriesByName('first-contentful-paint')[0].startTime")
    page.close()
    return round(paint), round(noted["ranking"]), round(noted["figure"]), round(sum(sizes) / 1e3)


def measure(browser, run):
    with contextlib.ExitStack() as stack:

        @functools.cache
        def address():
            command = ["wallaby", "ui", "--no-open", str(run)]
            server = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
            stack.callback(server.terminate)
            return server.stdout.readline().strip()

        for time in ("first", "second", "third"):
            paint, ranking, figure, size = opened(browser, address)
            print(f"{run.name}, {time}: paint {paint} ms, ranking {ranking} ms, figure {figure} ms, {size} kB")


def main():
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        for run in sorted(pathlib.Path(sys.argv[1]).iterdir()):
            measure(browser, run)


if __name__ == "__main__":
    main()
