"""A trial restarts, is recorded and ends as in release 0.6, however it reports, resumes and is interrupted."""

import json
import pathlib

import pytest
from traces import SCENARIOS, trace

RECORDED = json.loads((pathlib.Path(__file__).parents[2] / "tests/released/traces-0.6.json").read_text())

# The first nine have every pair of values of two factors, but for the budget "any". The last two are the defaults.
COVERING = [
    "report-false-one-whole",
    "report-true-epochs-sigterm",
    "report-latest-progress-kill",
    "print-false-epochs-kill",
    "print-true-progress-whole",
    "print-latest-one-sigterm",
    "file-false-progress-sigterm",
    "file-true-one-kill",
    "file-latest-epochs-whole",
    "report-true-one-kill",
    "print-latest-epochs-kill",
    "file-true-epochs-sigterm",
    "report-latest-any-kill",
    "print-latest-any-sigterm",
]


@pytest.mark.parametrize("name", COVERING)
def test_a_covering_scenario_has_the_trace_of_release_0_6(name: str) -> None:
    assert trace(SCENARIOS[name]) == RECORDED[name]


@pytest.mark.parametrize("name", [name for name in RECORDED if name not in COVERING])
def test_every_other_scenario_has_the_trace_of_release_0_6(name: str) -> None:
    assert trace(SCENARIOS[name]) == RECORDED[name]
