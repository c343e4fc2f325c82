// Several objectives against each other.

const inFront = new Set(content.front);

const goalNamed = (name, otherwise) => {
  const at = goals.findIndex(({ metric }) => metric === name);
  return at < 0 ? otherwise : at;
};
let goalAcross = goalNamed(chosen.get("front-across"), 0);
let goalUpwards = goalNamed(chosen.get("front-upwards"), 1);

function goalsInWords(trial) {
  const values = goals.filter((_, at) => at !== objectiveAt).map(({ metric }) => `${escaped(metric)} ${number(valueAtBest(trial, metric))}`);
  return [inFront.has(trial) ? "<b>Pareto-optimal</b>" : "dominated", ...values, trialInWords(trial)].join("<br>");
}

function front() {
  const [x, y] = [goals[goalAcross], goals[goalUpwards]];
  const scales = [x, y].map(goal => scaleFor(drawingOrder().map(trial => valueAtBest(trial, goal.metric)), goal.maximize));
  const place = trial => [x, y].map((goal, at) => scales[at].place(valueAtBest(trial, goal.metric)));
  const known = drawingOrder().filter(trial => !place(trial).includes(null));
  const named = ({ metric, maximize }) => `${metric} (${maximize ? "higher" : "lower"} is better)`;
  const dot = trial => {
    const color = marked.has(trial) ? markColour(trial) : inFront.has(trial) ? palette.best : palette.worst;
    return { trial, value: place(trial), itemStyle: { color, opacity: marked.size === 0 || marked.has(trial) ? 1 : 0.4 } };
  };
  const tooltip = { formatter: at => goalsInWords(at.data.trial) };
  const size = trialCount > 200 ? 5 : 8;
  const best = known.filter(trial => inFront.has(trial));
  const line = best.map(place).sort((a, b) => a[0] - b[0] || a[1] - b[1]);
  return {
    grid: { left: 70, right: 24, top: 16, bottom: 46 },
    xAxis: metricAxis(named(x), scales[0], { nameGap: 28 }),
    yAxis: metricAxis(named(y), scales[1], { nameGap: 52 }),
    series: [
      { type: "scatter", progressive: 0, symbolSize: size, tooltip, data: known.filter(trial => !inFront.has(trial)).map(dot) },
      // With more objectives the front is no line.
      { type: "line", symbol: "none", silent: true, data: goals.length === 2 ? line : [], lineStyle: { color: palette.best, width: 1 } },
      { type: "scatter", progressive: 0, symbolSize: size + 3, tooltip, data: best.map(dot) },
    ],
  };
}

function goalChoice(label, at, choose) {
  const names = Object.fromEntries(goals.map(({ metric }, goal) => [goal, metric]));
  return choice(label, names, String(at), value => choose(Number(value)));
}

// The share of the space between the worst and the best values that the trials have come to beat, after each of
// them. With two objectives it is an area.
function hypervolume() {
  const signs = goals.map(({ maximize }) => (maximize ? 1 : -1));
  const points = trials.ends.map((_, trial) => goals.map(({ metric }, at) => {
    const value = valueAtBest(trial, metric);
    return value === null ? null : signs[at] * value;
  })).filter(point => !point.includes(null));
  const ends = [0, 1].map(at => points.map(point => point[at])).map(values => [Math.min(...values), Math.max(...values)]);
  const scaled = points.map(point => point.map((value, at) => (value - ends[at][0]) / (ends[at][1] - ends[at][0] || 1)));
  let beaten = [];
  return scaled.map(([x, y], at) => {
    if (!beaten.some(([a, b]) => a >= x && b >= y)) {
      beaten = [...beaten.filter(([a, b]) => a > x || b > y), [x, y]].sort((a, b) => a[0] - b[0]);
    }
    let from = 0;
    const area = beaten.reduce((sum, [a, b]) => {
      const more = (a - from) * b;
      from = a;
      return sum + more;
    }, 0);
    return [at + 1, area];
  });
}

function hypervolumeFigure() {
  return {
    grid: { left: 62, right: 20, top: 12, bottom: 46 },
    xAxis: numberAxis("trials", { min: 0, minInterval: 1, nameGap: 28 }),
    yAxis: numberAxis("hypervolume", { min: 0, max: 1, nameGap: 40 }),
    series: [{ type: "line", step: "end", symbol: "none", data: hypervolume(), lineStyle: { color: palette.middle, width: 2 } }],
  };
}

function showFront() {
  if (content.front.length === 0) return;
  const { frame, controls } = section("Pareto front",
    `The large points are Pareto-optimal: ${counted(inFront.size, "trial")}.`, { place: "overview-plots" });
  const redrawn = (name, choose) => at => {
    choose(at);
    chosen.set(name, goals[at].metric);
    chart.draw();
  };
  if (goals.length > 2) {
    controls.append(
      goalChoice("X axis ", goalAcross, redrawn("front-across", at => { goalAcross = at; })),
      goalChoice("Y axis ", goalUpwards, redrawn("front-upwards", at => { goalUpwards = at; })));
  }
  const chart = figure(frame, goals.length > 2 ? 290 : 316, front);
}

function showHypervolume() {
  if (content.front.length === 0 || goals.length !== 2) return;
  const { frame } = section("Hypervolume", "The dominated area after each trial, with both objectives scaled to their observed range.");
  figure(frame, 240, hypervolumeFigure);
}
