"""A function that Wallaby tunes: it trains what it likes, and returns how good that is."""

import wallaby


def objective(config):
    x, best = 4.0, 1.0
    for step in range(1, 11):
        x -= config["rate"] * 2 * (x - best)
        # A study may stop a trial here. Alone, this prints.
        wallaby.report(error=(x - best) ** 2 + config["penalty"], step=step)
    return (x - best) ** 2 + config["penalty"]
