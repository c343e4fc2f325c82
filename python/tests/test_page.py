"""The pages in a real browser, and the interface for programs as its description has it."""

import fcntl
import importlib.util
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from unittest import mock

from projects import wait_for_watchdogs
from servers import free_ports, listening

WALLABY = shutil.which("wallaby", path=os.path.dirname(sys.executable))
CHROMIUM = next(filter(None, map(shutil.which, ["chromium", "chromium-browser", "google-chrome"])), None)
SHOTS = os.environ.get("WALLABY_SCREENSHOTS")
SLOW_FINAL_READ = """
const listen = EventSource.prototype.addEventListener;
EventSource.prototype.addEventListener = function (name, handler) {
  listen.call(this, name, name === "end" ? () => setTimeout(handler, 6000) : handler);
};
"""
# A busy computer may need so long for a whole study.
TRAINING_MILLIS = 300_000
ALL_DRAWN = "() => root.dataset.drawn === root.dataset.figures"
# The roles, each with all rights of those before it.
ROLES = {"viewer": 1, "user": 2, "admin": 3}
DATA = "age,height,group\n" + "".join(f"{i % 97},{i % 13},{'ab'[i % 97 > 48]}\n" for i in range(2_000))

# The error depends only on `rate` and the speed only on `width`. One optimizer always fails.
SCRIPT = """import sys
rate, width, optimizer = float(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
if optimizer == "broken":
    sys.exit("out of <b>memory</b>")
print(f"error={rate} speed={1000 - width}")
"""
TWO_OBJECTIVES = f"""
[model]
command = "{sys.executable} -S script.py {{rate}} {{width}} {{optimizer}}"
[search]
sampler = "random"
[search.space]
rate = {{ low = 0.1, high = 0.9 }}
width = {{ low = 1, high = 500 }}
optimizer = ["adam", "sgd", "lion", "rmsprop", "broken"]
[objective]
metric = ["error", "speed"]
direction = ["minimize", "maximize"]
[budget]
trials = 40
epochs = 1
"""

# Only `sgd` has a momentum, and one optimizer fails until a file exists. Reports are lower than what is returned.
BRANCHES = """import os, wallaby
from PIL import Image

def objective(trial):
    optimizer = trial.suggest_categorical("optimizer", ["adam", "sgd", "broken"])
    cost = trial.suggest_int("layers", 1, 3)
    cost += trial.suggest_float("momentum", 0.5, 1) if optimizer == "sgd" else 0
    assert optimizer != "broken" or os.path.exists("fixed")
    trial.set_user_attr("size", 100 + trial.number)
    (wallaby.folder() / "notes & more.html").write_text("<b>bold</b>")
    Image.new("RGB", (30, 20)).save(wallaby.folder() / "plot.png")
    for step in range(2):
        trial.report(cost - 5, step)
        if trial.should_prune():
            raise wallaby.TrialPruned()
    return cost
"""
DYNAMIC = """
model.function = "train.py:objective"
search = { space = "dynamic", sampler = "random" }
budget.trials = 20
"""


class Page(unittest.TestCase):
    def setUp(self):
        if not (WALLABY and CHROMIUM and importlib.util.find_spec("playwright")):
            self.skipTest("no browser, or no playwright")
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(wait_for_watchdogs, folder.name)
        self.folder = pathlib.Path(folder.name)
        (self.folder / "people.csv").write_text(DATA)

    def begin(self, *arguments):
        process = subprocess.Popen(
            [WALLABY, *arguments], cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )
        self.addCleanup(process.stdout.close)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def wallaby(self, *arguments):
        done = subprocess.run([WALLABY, *arguments], cwd=self.folder, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def serve(self, *arguments):
        """The address of the pages."""
        self.address = self.begin("ui", "--no-open", *arguments).stdout.readline().strip()
        self.root, self.token = self.address.split("/?token=")

    def open(self, **options):
        """The page with the list of studies; whatever it logs is a failure."""
        page = self.browse(**options)
        page.goto(self.address)
        return page

    def browse(self, expected=(), **options):
        from playwright.sync_api import sync_playwright

        playwright = sync_playwright().start()
        self.addCleanup(playwright.stop)
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        page = browser.new_page(**options)
        logged = []
        page.on("console", lambda message: logged.append(f"{message.text} {message.location}"))
        known = re.compile("|".join(expected) or "$.")
        page.on("pageerror", lambda error: logged.append(str(error)))
        self.addCleanup(lambda: self.assertEqual([text for text in logged if not known.search(text)], []))
        page.set_default_timeout(60_000)
        return page

    def shoot(self, page, name):
        if SHOTS:
            page.screenshot(path=f"{SHOTS}/{name}.png", full_page=True)

    def await_change(self, page):
        renewed = page.get_attribute("html", "data-renewed")
        page.wait_for_selector(f"html:not([data-renewed='{renewed}'])")

    def begin_study(self, page, trials, epochs, by_upload=False):
        """By the form."""
        page.click("text=New study")
        if by_upload:
            page.set_input_files("#upload", self.folder / "people.csv")
        else:
            page.fill("#path", str(self.folder / "people.csv"))
            page.press("#path", "Tab")
        page.select_option("#target", "group")
        page.wait_for_selector("text=the target: 2 classes")
        page.fill("#trials", str(trials))
        page.fill("[name=epochs]", str(epochs))
        page.click("text=ranges and choices")
        page.fill("#space-dropout", "0 to 0.2")
        page.fill("#space-optimizer", "adam | sgd")
        page.fill("#space-activation", "gelu")
        self.shoot(page, "new")
        page.click("#begin")
        page.wait_for_selector("#ranking tbody tr")

    def test_a_study_is_begun_watched_paused_and_extended(self):
        self.serve()
        page = self.open()
        page.wait_for_selector("text=No studies yet")
        self.begin_study(page, 60, 20, by_upload=True)
        rows = page.locator("#ranking tbody tr").count()
        page.wait_for_selector(f"#ranking tbody tr >> nth={rows}")
        page.click("text=Pause")
        page.wait_for_selector(".state-paused")
        page.click("#ranking tbody tr >> nth=0")
        page.fill("[placeholder='Trial note']", "a good one")
        page.press("[placeholder='Trial note']", "Enter")
        page.wait_for_selector("#ranking td:text-is('a good one')")
        page.click("text=Enqueue a modified copy")
        page.fill("#try-dropout", "0.125")
        with page.expect_response(lambda answer: answer.url.endswith("/trials")) as tried:
            page.click("text=Enqueue trial")
        marked = page.evaluate("chosen.get('trials')")
        [was] = json.loads(self.wallaby("trials", "runs/people-1", "--where", f"trial={marked}", "--json"))
        config = tried.value.request.post_data_json["config"]
        self.assertEqual(config, {name: was[f"config.{name}"] for name in config} | {"dropout": 0.125})
        page.click("#ranking tbody tr >> nth=1", modifiers=["Control"])
        self.assertEqual(page.locator("#compared thead th").count(), 3)
        # What is shown stands in the address.
        page.reload()
        page.wait_for_selector("#compared thead th >> nth=2")
        self.shoot(page, "study")
        page.click("text=Studies")
        page.check("[aria-label='compare people-1']")
        page.wait_for_selector("#together canvas")
        page.reload()
        page.wait_for_selector("#together canvas")
        self.shoot(page, "side-by-side")
        page.click("text=people-1")
        page.wait_for_selector(".state-paused")
        page.fill("[name=trials]", "1")
        page.click("button:text-is('Extend')")
        page.wait_for_selector(".state-ended", timeout=TRAINING_MILLIS)
        study = json.loads(self.wallaby("list", "--json"))[0]
        self.assertEqual((study["state"], study["trials"]), ("ended", 61))
        page.click("#ranking tbody tr >> nth=0")
        best = int(page.evaluate("chosen.get('trials')"))
        page.click("text=Enqueue a modified copy")
        page.fill("[aria-label='epochs after its weights']", "1")
        page.click("text=Clone with its weights")
        page.wait_for_selector("text=62 completed", timeout=TRAINING_MILLIS)
        page.wait_for_selector(".state-ended", timeout=TRAINING_MILLIS)
        [clone] = json.loads(self.wallaby("trials", "runs/people-1", "--where", "trial=61", "--json"))
        self.assertEqual(clone["from"], best)
        page.on("dialog", lambda dialog: dialog.accept())
        page.click("text=Delete")
        page.wait_for_selector("text=No studies yet")
        self.assertFalse((self.folder / "runs/people-1").exists())

    def test_a_new_drawing_leaves_its_reader_at_the_same_place(self):
        (self.folder / "people.toml").write_text('[data]\npath = "people.csv"\ntarget = "group"\n')
        self.wallaby("run", "people.toml", "--set", "budget.trials=30", "--set", "budget.epochs=1")
        self.serve()
        page = self.open()
        held = []
        page.route("**/figures?*", lambda route: held.append(route), times=1)
        with page.expect_request("**/figures?*"):
            page.click("text=people-1")
        # No control can be pressed before the first drawing has given it its place.
        self.assertFalse(page.is_visible("#tab-analysis"))
        while not held:
            page.wait_for_timeout(10)
        held[0].continue_()
        page.click("#tab-analysis")
        parallel = page.locator("[aria-label^='Parallel coordinates']")
        parallel.wait_for()
        page.wait_for_function(ALL_DRAWN)
        parallel.scroll_into_view_if_needed()
        box = parallel.bounding_box()
        page.mouse.move(box["x"] + 60, box["y"] + 100)
        page.mouse.down()
        page.mouse.move(box["x"] + 60, box["y"] + 250, steps=5)
        page.mouse.up()
        page.wait_for_url(re.compile(r"axis\d+="))
        page.click("#tab-trials")
        page.focus("#ranking tbody tr:last-child button")
        where = "[scrollY, document.getElementById('ranking').scrollTop, document.activeElement.ariaLabel]"
        before = page.evaluate(where)
        self.assertTrue(all(before), before)
        self.wallaby("label", "runs/people-1", "--trial", "3", "--note", "new")
        page.wait_for_selector("#ranking td:text-is('new')")
        self.assertEqual(page.evaluate(where), before)
        page.wait_for_function(ALL_DRAWN)
        dragged = "it => echarts.getInstanceByDom(it).getModel().getComponent('parallelAxis').activeIntervals"
        self.assertEqual(len(parallel.evaluate(dragged)), 1)
        # A link to the same page is followed, whatever it hides, and what makes no sense in it is left out.
        page.goto(f"{self.root}/studies/people-1#trials=1+x+2&time=a&columns=trial")
        page.wait_for_selector("#compared th:text-is('trial 2')")
        page.wait_for_function(ALL_DRAWN)

    def run_two_objectives(self):
        """The completed and the failed trials of a finished study, `runs/two-1`."""
        (self.folder / "script.py").write_text(SCRIPT)
        (self.folder / "two.toml").write_text(TWO_OBJECTIVES)
        self.wallaby("run", "two.toml")
        trials = json.loads(self.wallaby("trials", "runs/two-1", "--json"))
        failed = [trial for trial in trials if trial["config.optimizer"] == "broken"]
        return [trial for trial in trials if trial not in failed], failed

    def dashboard_and_report(self, page):
        """Opens `runs/two-1` in the dashboard and then as the offline report; yields each URL."""
        for url in (f"{self.root}/studies/two-1", (self.folder / "runs/two-1/report.html").as_uri()):
            self.load(page, url)
            yield url

    def load(self, page, url):
        page.goto("about:blank")
        page.goto(url)
        page.wait_for_selector("#best .value")
        page.wait_for_function(ALL_DRAWN)

    def plot(self, page, title):
        """The ECharts option of the plot with this title."""
        option = "it => JSON.parse(JSON.stringify(echarts.getInstanceByDom(it).getOption()))"
        return page.locator(f"[aria-label^='{title}']").evaluate(option)

    def best_parameters(self, page):
        return dict(zip(*(page.locator(f"#best {tag}").all_inner_texts() for tag in ("dt", "dd"))))

    def test_the_first_screen_shows_progress_failures_history_and_the_best_trial(self):
        completed, failed = self.run_two_objectives()
        rate = min(trial["config.rate"] for trial in completed)
        self.serve()
        page = self.open(viewport={"width": 1400, "height": 900})
        for _ in self.dashboard_and_report(page):
            for part in ("#progress", "#failures", "[aria-label^='Optimisation history']", "#best", "#tabs"):
                box = page.locator(part).bounding_box()
                self.assertLessEqual(box["y"] + box["height"], 900, part)
            self.assertIn("40 of 40", page.inner_text("#progress"))
            self.assertIn(f"{len(completed)} completed", page.inner_text("#progress"))
            self.assertRegex(page.inner_text("#failures"), f"{len(failed)} × .*out of <b>memory</b>")
            self.assertEqual(list(self.best_parameters(page)), ["optimizer", "rate", "width"])
            self.assertEqual(self.best_parameters(page)["rate"], f"{rate:.4g}")
            page.check("#exact")
            self.assertEqual(float(self.best_parameters(page)["rate"]), rate)
            page.click("#failures button")
            self.assertEqual(page.locator("#ranking tbody tr").count(), len(failed))

    def test_a_running_trial_has_a_page_with_its_curve_command_and_live_log(self):
        (self.folder / "train.sh").write_text(
            'echo "epoch 1 loss: $1"; echo "epoch 2 loss: 0.$1"\n'
            "[ $1 = 1 ] || { until [ -e go ]; do sleep 0.1; done; echo '<b>later</b>'; }\n"
            '[ $1 = 1 ] || until [ -e end ]; do sleep 0.1; done; echo "epoch 3 loss: 0.0$1"\n'
        )
        (self.folder / "two.toml").write_text(
            'model.command = "sh train.sh {x}"\nsearch.space.x = [1, 2]\nobjective.metric = "loss"\n'
            "budget.epochs = 3\nrun.slots = 1\ncode.working_directory = 'shared'\n"
        )
        self.begin("run", "two.toml", "--json").stdout.readline()
        self.serve()
        page = self.open(viewport={"width": 1400, "height": 900})
        page.click("text=two-1")
        page.wait_for_selector("#progress :text('1 completed')")
        page.wait_for_selector("#progress :text('1 running')")
        box = page.locator("[aria-label^='Learning curves']").bounding_box()
        self.assertLessEqual(box["y"] + box["height"], 900)
        self.shoot(page, "live")
        page.click("#progress a:text-is('trial 1')")
        page.wait_for_selector("#log:has-text('epoch 2 loss: 0.2')")
        self.assertIn("#trial=1", page.url)
        self.assertIn("sh train.sh 2", page.inner_text("#trial"))
        self.assertRegex(page.inner_text("#trial"), "(?s)running.*slot 0: epoch")
        page.wait_for_function(ALL_DRAWN)
        names = [it["name"] for it in self.plot(page, "Learning curve.")["series"]]
        self.assertEqual(names, ["best: trial 0", "trial 1"])
        (self.folder / "go").touch()
        page.wait_for_selector("#log:has-text('<b>later</b>')")
        self.shoot(page, "trial")
        (self.folder / "end").touch()
        page.wait_for_selector("#trial .note:has-text('completed')")
        page.click("text=All trials")
        page.wait_for_selector("#ranking a[aria-label='open trial 0']")
        self.assertEqual(page.inner_text("#listed"), "2 of 2 trials")
        self.assertFalse(page.is_visible("#no-trial"))
        page.goto(page.url.partition("#")[0] + "#trial=99")
        page.wait_for_selector("#no-trial:text-is('This study has no trial 99.')")

    def test_the_report_shows_the_test_score(self):
        (self.folder / "two.toml").write_text('[data]\npath = "people.csv"\ntarget = "group"\ntest = 0.2\n')
        self.wallaby("run", "two.toml", "--set", "budget.trials=2", "--set", "budget.epochs=1", "--run", "run")
        score = json.loads(self.wallaby("best", "run", "--json"))["test"]["accuracy"]
        page = self.browse()
        self.load(page, (self.folder / "run/report.html").as_uri())
        self.assertAlmostEqual(float(page.inner_text("#best .test").split()[0]), score, 4)
        self.assertNotIn("data.test", page.inner_text("#best"))

    def test_diverged_and_failed_trials_are_at_the_worst_edge_and_leave_the_axis_to_the_others(self):
        (self.folder / "train.py").write_text(
            "def objective(trial):\n"
            "    assert trial.number != 5\n"
            "    return 3e4 if trial.number in (3, 9) else trial.suggest_float('x', 1, 2)\n"
        )
        (self.folder / "two.toml").write_text(DYNAMIC)
        self.wallaby("run", "two.toml")
        self.serve()
        page = self.open()
        for _ in self.dashboard_and_report(page):
            plot = self.plot(page, "Optimisation history")
            edge, (dots, _, failed) = plot["yAxis"][0]["max"], (it["data"] for it in plot["series"])
            self.assertLess(edge, 2.2)
            self.assertEqual([it["value"][1:] for it in dots if it["trial"] in (3, 9)], [[3e4, edge]] * 2)
            self.assertEqual(len({it["itemStyle"]["color"] for it in dots if it["trial"] in (3, 9)}), 1)
            self.assertEqual([it["value"] for it in failed], [[5, 1]])

    def test_a_define_by_run_study_shows_true_plots_attributes_files_and_retry(self):
        (self.folder / "train.py").write_text(BRANCHES)
        (self.folder / "two.toml").write_text(DYNAMIC)
        self.wallaby("run", "two.toml")
        trials = json.loads(self.wallaby("trials", "runs/two-1", "--json"))
        by_end = {end: [it for it in trials if it["end"] == end] for end in ("completed", "stopped", "failed")}
        self.assertTrue(all(by_end.values()), by_end)
        self.serve()
        page = self.open()
        page.wait_for_selector(f"text={len(by_end['failed'])} failed")
        for _ in self.dashboard_and_report(page):
            self.assertIn(f"{len(by_end['stopped'])} pruned", page.inner_text("#progress"))
            steps = self.plot(page, "Empirical distribution")["series"][0]["data"]
            self.assertEqual((steps, len(steps)), (sorted(steps), len(by_end["completed"])))
            history = self.plot(page, "Optimisation history")["series"][1]["data"]
            self.assertEqual(history[-1][1], trials[0]["objective"])
            momenta = {it["trial"]: it["value"][1] for it in self.plot(page, "Parallel")["series"][0]["data"]}
            self.assertTrue(all((momenta[it["trial"]] < 0.5) == (it["config.momentum"] is None) for it in trials))
            page.fill("#filter", "end=done")
            self.assertIn("end is one of completed, stopped", page.inner_text("#filter-problem"))
            page.fill("#filter", f"size={trials[0]['attribute.size']}")
            self.assertEqual(page.locator("#ranking tbody tr").count(), 1)
        self.load(page, f"{self.root}/studies/two-1#trials={trials[0]['trial']}")
        self.assertIn("attribute.size", page.inner_text("#compared"))
        page.click("[aria-label='Preview notes & more.html']")
        self.assertEqual(page.inner_text("#files pre"), "<b>bold</b>")
        page.click("[aria-label='Preview plot.png']")
        self.assertEqual(page.get_attribute("#files canvas", "width"), "30")
        with page.expect_download() as download:
            page.click("[aria-label='Download notes & more.html']")
        self.assertEqual(pathlib.Path(download.value.path()).read_text(), "<b>bold</b>")
        self.shoot(page, "files")
        steering = page.locator("#compared .steer:has-text('ranking') button")
        self.assertEqual(steering.all_inner_texts(), ["Train longer", "Exclude from ranking"])
        steering.last.click()
        page.wait_for_selector("#ranking >> text=completed, excluded")
        self.assertEqual(steering.all_inner_texts(), ["Include in ranking"])
        (self.folder / "fixed").touch()
        page.click("text=Retry failed trials")
        page.wait_for_selector("#failures:not(.has-failures)")
        # The page may still show the state from before the retry, so wait for the study's own process.
        with open(self.folder / "runs/two-1/run.lock") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH)
        retried = json.loads(self.wallaby("trials", "runs/two-1", "--json"))
        self.assertEqual(len(retried), len(trials))
        self.assertLessEqual({it["end"] for it in retried}, {"completed", "stopped"})
        page.wait_for_selector("#state >> text=ended")

    def test_tabs_work_by_keyboard_by_link_and_on_a_phone(self):
        self.run_two_objectives()
        self.serve()
        page = self.open(viewport={"width": 400, "height": 800})
        panels = page.locator("[role=tabpanel]:visible")
        for url in self.dashboard_and_report(page):
            page.focus("#tab-trials")
            for name in ("analysis", "timeline", "configuration", "trials"):
                page.keyboard.press("ArrowRight")
                self.assertEqual(panels.get_attribute("id"), name)
                self.assertIn(f"tab={name}", page.url)
                self.assertLessEqual(page.evaluate("root.scrollWidth"), 400, name)
            # A link without a tab opens the one that it configures.
            for link, name in [
                ("tab=configuration", "configuration"),
                ("time=0-9", "timeline"),
                ("across=rate", "analysis"),
            ]:
                self.load(page, f"{url}#{link}")
                self.assertEqual(panels.get_attribute("id"), name)

    def test_plots_and_the_best_trial_follow_the_selected_objective(self):
        completed, _ = self.run_two_objectives()
        speeds = sorted((1000 - trial["config.width"] for trial in completed), reverse=True)
        self.serve()
        page = self.open()
        for _ in self.dashboard_and_report(page):
            self.assertEqual(self.plot(page, "Hyperparameter importance")["yAxis"][0]["data"][0], "rate")
            page.select_option("#objective select", label="speed")
            page.wait_for_function(ALL_DRAWN)
            self.assertEqual(self.plot(page, "Hyperparameter importance")["yAxis"][0]["data"][0], "width")
            # The URL holds the objective.
            self.load(page, page.url)
            self.assertEqual(page.inner_text("#best .value"), f"{speeds[0]} speed")
            self.assertEqual(self.best_parameters(page)["width"], str(1000 - speeds[0]))
            self.assertEqual(page.locator("#ranking tbody td:nth-child(4)").first.inner_text(), str(speeds[0]))
            for title in ("Optimisation history", "Slice plots: rate", "Parallel coordinates"):
                values = [point["value"][-1] for point in self.plot(page, title)["series"][0]["data"]]
                self.assertEqual(sorted((it for it in values if it != "-"), reverse=True), speeds, title)
            self.assertEqual([x for x, *_ in self.plot(page, "Empirical")["series"][0]["data"]], speeds[::-1])
            self.assertEqual(self.plot(page, "Optimisation history")["yAxis"][0]["name"], "speed")
            # A trial has one epoch.
            self.assertEqual(page.locator("[aria-label^='Learning curves']").count(), 0)
            for across in ("trial", "time"):
                page.select_option("#overview-plots label:has-text('X axis') select", label=across)
                line = [value for _, value in self.plot(page, "Optimisation history")["series"][1]["data"]]
                self.assertEqual((line, line[-1]), (sorted(line), speeds[0]))

    def open_run(self, page):
        """Starts a run with --open, and shows the address that it hands to the browser in `page`."""
        (self.folder / "people.toml").write_text('[data]\npath = "people.csv"\ntarget = "group"\n')
        # The user's browser is whatever this program starts.
        opener = self.folder / "xdg-open"
        opener.write_text('#!/bin/sh\necho "$1" > address.new && mv address.new address\n')
        opener.chmod(0o755)
        with mock.patch.dict(os.environ, PATH=f"{self.folder}:{os.environ['PATH']}"):
            run = self.begin("run", "people.toml", "--open", "--quiet")
        until = time.monotonic() + 60
        while not (self.folder / "address").exists() and time.monotonic() < until:
            time.sleep(0.05)
        page.goto((self.folder / "address").read_text().strip())
        return run

    def test_a_run_opens_its_page_and_waits_until_its_end_is_read(self):
        page = self.browse()
        # A slow machine: the final read takes 6 s longer.
        page.add_init_script(SLOW_FINAL_READ)
        run = self.open_run(page)
        page.wait_for_selector("html[data-over]", timeout=TRAINING_MILLIS)
        self.assertTrue(page.is_visible(".state-ended"))
        self.assertEqual(run.wait(60), 0)
        # Whoever has seen the address can do nothing with it.
        self.assertFalse(page.is_visible("text=Pause"))

    def test_a_cluster_is_shown_while_its_leader_dies(self):
        dev = self.begin("dev", "--dir", "dev", "--nodes", "3")
        while "ready" not in dev.stdout.readline():
            pass
        self.serve("--cluster", "dev")
        page = self.open(viewport={"width": 400, "height": 800})
        self.begin_study(page, 20, 10)
        page.click("text=Cluster")
        page.wait_for_selector("#nodes tbody tr >> nth=2")
        self.shoot(page, "cluster")
        nodes = json.loads(self.wallaby("nodes", "--json", "--cluster", "dev"))
        leader = next(node for node in nodes if node["role"] == "leader")
        os.kill(leader["pid"], signal.SIGKILL)
        page.wait_for_selector("#nodes .state-lost")
        page.click("text=Studies")
        page.click("text=people")
        page.wait_for_selector(".state-ended", timeout=TRAINING_MILLIS)
        width = page.evaluate("document.documentElement.scrollWidth")
        self.assertLessEqual(width, 400, "the page is as wide as a telephone")
        page.wait_for_selector("#stale", state="hidden")
        os.kill(next(node for node in nodes if node is not leader)["pid"], signal.SIGKILL)
        page.click("text=Studies")
        page.wait_for_selector("#stale")

    def begin_nodes(self, count, *flags):
        """Nodes with pages, by the addresses of these."""
        self.wallaby("cluster", "init", "one")
        ports = free_ports(2 * count)
        listen = [f"127.0.0.1:{port}" for port in ports[:count]]
        nodes = {}
        for own, port in zip(listen, ports[count:]):
            node = ["node", "--config", "one/cluster.toml", "--voters", str(count), "--name", f"node{port}"]
            node += ["--data", f"data{port}", "--listen", own, "--seeds", ",".join(listen)]
            nodes[f"http://127.0.0.1:{port}"] = self.begin(*node, *flags, "--web", f"127.0.0.1:{port}")
        for node in nodes.values():
            lines = iter(node.stdout.readline, "")
            self.assertTrue(any("takes part" in line for line in lines), "the node has ended")
        variables = {
            "WALLABY_CLUSTER_SEEDS": ",".join(listen),
            "WALLABY_CLUSTER_SECRET_FILE": "one/cluster.secret",
        }
        known = mock.patch.dict(os.environ, variables)
        known.start()
        self.addCleanup(known.stop)
        return nodes

    def test_a_page_goes_on_with_another_node_when_its_own_one_dies(self):
        nodes = self.begin_nodes(3)
        token = self.wallaby("user", "add", "ann", "--role", "user").strip()
        # The page asks until the other node is found, and then that one before it knows who comes.
        page = self.browse(expected=["ERR_CONNECTION", "ERR_INCOMPLETE", "ERR_EMPTY", "ERR_SOCKET", "401"])
        first = next(iter(nodes))
        page.goto(first)
        page.fill("#token", token)
        page.click("text=Log in")
        self.begin_study(page, 15, 40, by_upload=True)
        page.click("#tab-configuration")
        page.fill("[name=tags]", "first, mine")
        page.click("#settings button:text-is('Save')")
        page.wait_for_selector("header .tag >> text=mine")
        page.click("#tab-trials")
        page.wait_for_function("() => elsewhere?.addresses.length === 2")
        page.click("#ranking tbody tr >> nth=0")
        marked = page.evaluate("chosen.get('trials')")
        nodes[first].kill()
        page.wait_for_url(lambda url: not url.startswith(first) and "session" not in url)
        page.wait_for_selector("#ranking tbody tr.marked")
        self.assertEqual(page.evaluate("chosen.get('trials')"), marked)
        page.wait_for_selector(".state-ended", timeout=TRAINING_MILLIS)
        self.shoot(page, "another-node")
        # The data was uploaded to the node that is gone; the cluster has it.
        page.click("a:text-is('Clone')")
        page.wait_for_function("() => document.getElementById('file').value")
        # The clone must still be running when it is paused.
        clone = json.loads(page.input_value("#file"))
        clone["budget"]["epochs"] = 10_000
        page.fill("#file", json.dumps(clone, indent=2))
        page.click("#check")
        page.wait_for_selector("text=The study file is valid")
        self.shoot(page, "copy")
        page.click("#begin")
        page.wait_for_selector("h1:text-is('people-2')")
        page.click("text=Studies")
        page.wait_for_selector(".tag >> text=mine")
        page.wait_for_selector("#studies svg.curve")
        self.shoot(page, "studies")
        page.click("text=people-2")
        page.wait_for_selector("#best .value")
        page.click("text=Pause")
        page.wait_for_selector(".state-paused")
        page.reload()
        page.click("#ranking tbody tr >> nth=0")
        weights = [(f"Download {which} weights", f"{which}.safetensors") for which in ("best", "last")]
        for button, ending in [("Download CSV", ".csv"), *weights]:
            with page.expect_download() as file:
                page.click(f"text={button}")
            self.assertTrue(file.value.suggested_filename.endswith(ending))
        page.click("nav >> text=Studies")
        page.click("tr:has-text('mine') button:text-is('Archive')")
        page.wait_for_selector(".tag >> text=mine", state="detached")
        page.click("text=Log out")
        page.wait_for_selector("#token")
        listed = next(
            study for study in json.loads(self.wallaby("list", "--all", "--json")) if study["run"] == "people"
        )
        label = {key: listed["label"][key] for key in ("tags", "archived")}
        self.assertEqual(label, {"tags": ["first", "mine"], "archived": True})
        self.assertTrue(listed["label"]["by"].startswith("ann@"), listed)

    def test_an_admin_sees_a_leader_fall_silent_from_its_own_page(self):
        nodes = self.begin_nodes(3)
        token = self.wallaby("user", "add", "ann", "--role", "admin").strip()
        leader = next(node for node in json.loads(self.wallaby("nodes", "--json")) if node["role"] == "leader")
        page = self.browse(expected=["503"], color_scheme="dark")
        page.goto(f"{leader['web']}/cluster")
        page.fill("#token", token)
        page.click("text=Log in")
        page.fill("#add [name=name]", "bob")
        page.fill("#add [name=days]", "3")
        page.click("text=Create token")
        page.wait_for_selector("#users td:text-is('bob')")
        # The keyboard stays where it is while the page changes.
        page.focus("#nodes td button")
        self.await_change(page)
        self.assertEqual(page.evaluate("document.activeElement.textContent"), "Drain")
        page.wait_for_function("() => elsewhere?.addresses.length === 2")
        page.wait_for_selector("text=3 of 3 voters online")
        # As a computer without power, it closes no connection.
        nodes[leader["web"]].send_signal(signal.SIGSTOP)
        self.addCleanup(nodes[leader["web"]].kill)
        page.wait_for_url(lambda url: not url.startswith(leader["web"]) and "session" not in url)
        page.wait_for_selector(f"#nodes tr:has-text('{leader['name']}') button:text-is('Remove')")
        page.wait_for_selector("text=2 of 3 voters online; one more failure loses quorum")
        self.shoot(page, "admin")

    def test_users_of_a_cluster_may_what_their_role_says(self):
        [self.root] = self.begin_nodes(1)
        (self.folder / "people.toml").write_text('[data]\npath = "people.csv"\ntarget = "group"\n')
        budget = ["--set", "budget.trials=500", "--set", "budget.epochs=1000"]
        self.wallaby("submit", "people.toml", *budget)
        tokens = {role: self.wallaby("user", "add", f"ann-{role}", "--role", role).strip() for role in ROLES}
        for role, allowed in ROLES.items():
            for path, body, needed in [
                ("/api/v1/studies", None, 1),
                ("/api/v1/studies/people/figures", None, 1),
                ("/api/v1/studies/people/priority/20?force=true", {}, 2),
                ("/api/v1/nodes/nobody/drain", {}, 3),
                # Which is refused to all, in other words.
                ("/api/v1/check", {"file": '[data]\npath = "/etc/passwd"\n'}, 2),
            ]:
                with self.subTest(role=role, path=path):
                    status = self.status(path, body, {"Authorization": f"Bearer {tokens[role]}"})
                    self.assertEqual(status == 403, allowed < needed, status)
        self.assertEqual(self.status("/api/v1/studies", None, {}), 401)
        # In the browser a viewer sees the study, and nothing that would change it.
        page = self.browse(expected=["401", "403.*/pause'"])
        page.goto(f"{self.root}/studies/people")
        page.fill("#token", "a wrong one")
        page.click("text=Log in")
        page.wait_for_selector("text=Invalid or expired token")
        page.fill("#token", tokens["viewer"])
        page.click("text=Log in")
        page.wait_for_selector("text=ann-viewer (viewer)")
        page.wait_for_selector("#ranking tbody tr")
        self.assertFalse(page.is_visible("text=Pause"))
        page.click("#tab-configuration")
        page.wait_for_selector("#facts dt")
        self.assertFalse(page.is_visible("#settings"))
        self.shoot(page, "viewer")
        page.context.clear_cookies()
        page.reload()
        page.fill("#token", tokens["user"])
        page.click("text=Log in")
        questions = []
        page.on("dialog", lambda dialog: (questions.append(dialog.message), dialog.accept()))
        page.click("text=Pause")
        page.wait_for_selector(".state-paused")
        self.assertRegex(*questions, r"^people belongs to \S+\. Change it anyway\?$")
        events = [json.loads(line) for line in self.wallaby("events", "--json").splitlines()]
        paused = next(event for event in events if event["kind"] == "study-paused")
        self.assertTrue(paused["user"].startswith("ann-user@"), paused)
        # Whoever is removed is a stranger again, as soon as the node has asked.
        self.wallaby("user", "remove", "ann-viewer")
        until = time.monotonic() + 30
        header = {"Authorization": f"Bearer {tokens['viewer']}"}
        while self.status("/api/v1/studies", None, header) != 401 and time.monotonic() < until:
            time.sleep(0.2)
        self.assertEqual(self.status("/api/v1/studies", None, header), 401)

    def test_a_user_may_not_submit_code_that_would_run_as_the_node(self):
        [root] = self.begin_nodes(1, "--python", sys.executable, "--user", str(os.geteuid()))
        token = self.wallaby("user", "add", "ann").strip()
        (self.folder / "code").mkdir()
        study = '[model]\ncommand = "echo loss=1"\n[objective]\nmetric = "loss"\n'
        (self.folder / "code/study.toml").write_text(study)
        own = {name: value for name, value in os.environ.items() if not name.startswith("WALLABY_CLUSTER")}
        options = dict(cwd=self.folder, env=own | {"XDG_CONFIG_HOME": str(self.folder / "own")}, text=True)
        subprocess.run([WALLABY, "login", root], input=token, capture_output=True, check=True, **options)
        denied = subprocess.run([WALLABY, "submit", "code/study.toml"], capture_output=True, **options)
        self.assertIn("expected a user with the role admin", denied.stderr)

    def test_a_user_works_from_the_command_line_without_the_secret(self):
        address, heard = self.enterContext(listening())
        [root, *others] = self.begin_nodes(3)
        tokens = {role: self.wallaby("user", "add", role, "--role", role).strip() for role in ROLES}
        file = '[data]\npath = "people.csv"\ntarget = "group"\n[budget]\ntrials = 4\nepochs = 2\n'
        (self.folder / "people.toml").write_text(f'{file}[run]\nwebhook = "{address}"\n')
        # As on a computer that knows nothing of the cluster.
        own = {name: value for name, value in os.environ.items() if not name.startswith("WALLABY_CLUSTER")}
        own["XDG_CONFIG_HOME"] = str(self.folder / "own")

        def wallaby(*arguments, said=None):
            return subprocess.run(
                [WALLABY, *arguments], cwd=self.folder, env=own, input=said, capture_output=True, text=True
            )

        self.assertIn("wallaby login", wallaby("status").stderr)
        self.assertNotEqual(wallaby("login", root, said="wrong").returncode, 0)
        self.assertEqual(wallaby("login", root, said=tokens["viewer"] + "\n").returncode, 0)
        refused = wallaby("submit", "people.toml")
        self.assertIn("expected a user with the role user", refused.stderr)
        self.assertEqual(wallaby("login", root, said=tokens["user"]).returncode, 0)
        login = json.loads((self.folder / "own/wallaby/login.json").read_text())
        self.assertEqual(sorted(login["addresses"]), sorted([root, *others]))
        for command in (["submit", "people.toml"], ["wait", "people"], ["fetch", "people", "fetched"]):
            done = wallaby(*command)
            self.assertEqual(done.returncode, 0, done.stderr)
        self.assertTrue((self.folder / "fetched/best/model.safetensors").exists())
        self.root = root
        for path, file, needed in [
            ("/api/v1/studies/people/export", "people/trials.csv", "viewer"),
            ("/api/v1/studies/people/run", "people/best/model.safetensors", "viewer"),
            ("/api/v1/backup", "end.json", "admin"),
        ]:
            for role, token in tokens.items():
                with self.subTest(path=path, role=role):
                    header = {"Authorization": f"Bearer {token}"}
                    if ROLES[role] < ROLES[needed]:
                        self.assertEqual(self.status(path, None, header), 403)
                        continue
                    with urllib.request.urlopen(urllib.request.Request(root + path, None, header)) as answer:
                        with tarfile.open(fileobj=answer, mode="r|") as archive:
                            self.assertIn(file, archive.getnames())
        again = wallaby("submit", "people.toml", "--name", "again", "--data-of", "people", "--set", "study.seed=3")
        self.assertEqual(again.returncode, 0, again.stderr)
        self.assertIn("0 blobs", again.stdout)
        self.assertEqual(wallaby("wait", "again").returncode, 0)
        self.assertIn("role admin", wallaby("user", "list").stderr)
        until = time.monotonic() + 60
        while len(heard) < 2 and time.monotonic() < until:
            time.sleep(0.05)
        self.assertEqual(
            [(told["run"], told["state"]) for told in heard], [("people", "ended"), ("again", "ended")]
        )
        self.assertEqual(wallaby("logout").returncode, 0)
        self.assertNotEqual(wallaby("status").returncode, 0)

    def status(self, path, body, headers):
        """What the pages answer."""
        data = None if body is None else json.dumps(body).encode()
        try:
            with urllib.request.urlopen(urllib.request.Request(self.root + path, data, headers)) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            with error:
                self.assertEqual(json.load(error)["status"], error.code)
            return error.code

    def test_a_stranger_is_told_to_leave(self):
        self.serve()
        for headers, status in [
            ({}, 401),
            ({"Authorization": "Bearer " + "0" * len(self.token)}, 401),
            ({"Authorization": "Bearer " + self.token, "Origin": "http://elsewhere.example"}, 403),
            ({"Authorization": "Bearer " + self.token, "Host": "elsewhere.example"}, 421),
            ({"Authorization": "Bearer " + self.token, "Host": "localhost.example:9"}, 421),
            ({"Authorization": "Bearer " + self.token, "Host": "localhost:9"}, 200),
            ({"Authorization": "Bearer " + self.token, "Sec-Fetch-Site": "same-site"}, 403),
            ({"Authorization": "Bearer " + self.token}, 200),
        ]:
            with self.subTest(headers=headers):
                self.assertEqual(self.status("/api/v1/studies", None, headers), status)

    def test_every_answer_is_as_described(self):
        import schemathesis

        [root] = self.begin_nodes(1)
        token = self.wallaby("user", "add", "ann", "--role", "admin").strip()
        headers = {"Authorization": f"Bearer {token}"}
        address = f"{root}/api/v1/openapi.json"
        described = schemathesis.openapi.from_url(address, headers=headers)

        def ask(operation, **given):
            answer = operation.Case(**given).call(headers=headers, timeout=60)
            self.assertEqual(answer.status_code, 200, answer.content)
            operation.validate_response(answer)
            return answer

        # Every question once, about a study that is there.
        upload = described["/files/{name}"]["POST"]
        path = ask(upload, path_parameters={"name": "people.csv"}, body=DATA.encode()).json()["path"]
        file = f'[study]\nname = "people"\n[data]\npath = "{path}"\ntarget = "group"\n[budget]\nepochs = 2\n'
        ask(described["/check"]["POST"], body={"file": file})
        ask(described["/studies"]["POST"], body={"file": file})
        self.wallaby("wait", "people")
        known = {"study": "people", "trial": json.loads(self.wallaby("best", "people", "--json"))["trial"]}
        for path, methods in described.raw_schema["paths"].items():
            # Events have no end, a node shows no devices, and only programs print something or have files.
            if "get" in methods and not path.endswith(("/changes", "/devices", "/log", "/files")):
                with self.subTest(path=path):
                    ask(described[path]["GET"], path_parameters=known)

        # Then whatever it can think of: about this study, and about anything, which may delete it.
        command = [os.path.join(os.path.dirname(sys.executable), "schemathesis"), "run", address]
        command += ["--max-examples", "10", "--generation-deterministic", "-H", f"Authorization: Bearer {token}"]
        # That a study file has mistakes is more than a description of texts can tell.
        command += ["--exclude-checks", "positive_data_acceptance", "--exclude-path-regex", "/changes$"]
        only = ["--include-path-regex", "study}(?!/(delete|cancel))"]
        for settings, more in [('[parameters]\n"path.study" = "people"\n', only), ("", [])]:
            (self.folder / "schemathesis.toml").write_text(settings)
            done = subprocess.run(command + more, cwd=self.folder, capture_output=True, text=True)
            self.assertEqual(done.returncode, 0, done.stdout)
            print(done.stdout[done.stdout.rfind("API Operations") :])


if __name__ == "__main__":
    unittest.main()
