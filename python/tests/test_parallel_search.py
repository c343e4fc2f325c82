"""A time budget selects arrival order, and a deterministic study says what its waits will cost."""

import json

from projects import Project

STUDY = """
model.command = "echo loss: {x}"
search.space.x = { low = 0.0, high = 1.0 }
objective.metric = "loss"
budget.trials = 40
"""
HALTING = """
for epoch in $(seq $((WALLABY_EPOCH + 1)) $WALLABY_BUDGET); do
  [ $epoch -lt 2 -o -e ../go ] || sleep 60
  echo "loss: $epoch"
done
"""
FORECAST = "will leave its 16 slots idle for about"


class Order(Project):
    def setUp(self):
        super().setUp()
        self.write("s.toml", STUDY)

    def order(self, run, *settings):
        self.wallaby("run", "s.toml", "--run", run, "--set=budget.trials=2", *(f"--set={it}" for it in settings))
        return json.loads((self.project / run / "study.json").read_text())["search"]["order"]

    def test_a_time_budget_selects_arrival_order_unless_a_lag_or_an_order_is_stated(self):
        self.assertEqual(self.order("plain"), "named")
        self.assertEqual(self.order("clock", "budget.wall_clock=1h"), "arrival")
        self.assertEqual(self.order("compute", "budget.compute=1h"), "arrival")
        self.assertEqual(self.order("lag", "budget.wall_clock=1h", "search.lag=2"), "named")
        self.assertEqual(self.order("named", "budget.wall_clock=1h", "search.order=named"), "named")
        extended = self.call("extend", "clock", "--lag", 4, "--trials", 3)
        self.assertEqual(extended.returncode, 2, extended.stderr)
        self.assertIn("--lag has no effect", extended.stderr)
        self.wallaby("verify", "clock")

    def test_check_and_run_forecast_idle_slots_unless_the_order_is_settled(self):
        for command in ("check", "run"):
            self.assertIn(FORECAST, self.call(command, "s.toml", "--set=run.slots=16").stderr)
        for setting in ("search.order=named", "budget.wall_clock=1h", "search.sampler=random"):
            checked = self.call("check", "s.toml", "--set=run.slots=16", f"--set={setting}")
            self.assertEqual((checked.returncode, FORECAST in checked.stderr), (0, False), checked.stderr)

    def test_a_program_that_restarted_with_more_epochs_verifies(self):
        self.write("t.sh", HALTING)
        model = 'model = { command = "sh t.sh", resumes = true }'
        self.write(
            "t.toml", model + '\nobjective.metric = "loss"\nbudget = { trials = 1, epochs = 3, wall_clock = "3s" }'
        )
        self.call("run", "t.toml")
        (self.root / "go").touch()
        self.wallaby("extend", "runs/t-1", "--epochs", 5, "--wall-clock", "+5m")
        self.assertIn("loss: 5", self.wallaby("logs", "runs/t-1", 0))
        self.wallaby("verify", "runs/t-1")
