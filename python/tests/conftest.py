"""Selects tests by their tier in tests/tiers.txt, and records the CPU time of each."""

import os
import pathlib
import signal

import pytest

LINES = (pathlib.Path(__file__).parents[2] / "tests/tiers.txt").read_text().splitlines()
PATTERNS = [line.split() for line in LINES if line and not line.startswith("#")]

# A background job ignores SIGINT, and so would the scripts that tests interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)

# tests/run sets it. Without it, all tests run.
TIER = os.environ.get("WALLABY_TEST_TIER")


def tier_of(name):
    tiers = {tier for tier, suite, pattern in PATTERNS if suite == "python" and pattern in name}
    return "full" if "full" in tiers else "rest" if tiers else "quick"


def pytest_ignore_collect(collection_path):
    """The quick tests' environment cannot import the files of other tiers."""
    return True if TIER == "quick" and tier_of(collection_path.name) != TIER else None


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if TIER in (None, tier_of(item.nodeid))]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    before = os.times()
    result = yield
    user, system, child_user, child_system, wall = (now - then for now, then in zip(os.times(), before))
    if path := os.environ.get("WALLABY_TEST_TIMES"):
        with open(path, "a") as times:
            times.write(f"{user + child_user:.2f} {system + child_system:.2f} {wall:.2f} python {item.nodeid}\n")
    return result
