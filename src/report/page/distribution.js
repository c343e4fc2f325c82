// The empirical distribution function (EDF) of the objective.

// A pruned trial's value is that of an early epoch.
const distributed = comparable.filter(trial => !["pruned", "running", "paused", "waiting"].includes(stateOf(trial)));

function distribution() {
  const values = distributed.map(trial => objective.values[trial]).sort((a, b) => a - b);
  const scale = scaleFor(values, objective.maximize);
  const steps = values.map((value, rank) => [scale.place(value), (rank + 1) / values.length, value]);
  const words = ([{ value }]) =>
    `${Math.round(100 * value[1])}% of trials have ${number(value[2])} or less`;
  return {
    grid: { left: 62, right: 30, top: 12, bottom: 46 },
    tooltip: { ...basis({}).tooltip, trigger: "axis", formatter: words },
    xAxis: metricAxis(objective.metric, scale, { nameGap: 28 }),
    yAxis: numberAxis("fraction of trials", { min: 0, max: 1, nameGap: 40 }),
    series: [{
      type: "line", step: "end", symbol: "none", data: steps, lineStyle: { color: palette.middle, width: 2 },
      areaStyle: { color: palette.middle, opacity: 0.15 },
    }],
  };
}

function showDistribution() {
  if (distributed.length < 2) return;
  const { frame } = section("Empirical distribution (EDF)",
    `Of ${distributed.length} trials that were trained to their end, the fraction at or below each value.`, { isHalf: true });
  figure(frame, 340, distribution);
}
