// How many trials come to a value of the objective, or to a better one.

function distribution() {
  const values = ranked.map(trial => objective.values[trial]);
  const log = wantsLog(values);
  const steps = values.map((value, rank) => [value, (rank + 1) / trialCount]);
  const words = ([{ value }]) =>
    `${Math.round(100 * value[1])}% of trials reach ${number(value[0])} or better`;
  return {
    grid: { left: 62, right: 20, top: 12, bottom: 46 },
    tooltip: { ...basis({}).tooltip, trigger: "axis", formatter: words },
    xAxis: numberAxis(objective.metric, { type: log ? "log" : "value", inverse: objective.maximize, nameGap: 28 }),
    yAxis: numberAxis("fraction of trials", { min: 0, max: 1, nameGap: 40 }),
    series: [{
      type: "line", step: "end", symbol: "none", data: steps, lineStyle: { color: palette.middle, width: 2 },
      areaStyle: { color: palette.middle, opacity: 0.15 },
    }],
  };
}

function showDistribution() {
  if (ranked.length < 2) return;
  const { frame } = section("Empirical distribution (EDF)",
    "The fraction of trials that reach a given objective value or better.", { isHalf: true });
  figure(frame, 340, distribution);
}
