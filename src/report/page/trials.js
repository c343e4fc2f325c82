// Learning curves and the optimisation history.

// A program whose epochs are not declared is drawn on its own counter.
const own = trials.reports;
const drawnCurves = (own ?? trials).curves;

let metric = drawnCurves[chosen.get("metric")] ? chosen.get("metric") : objective.metric;

// More trials could not be told apart, and take long to draw: the best half of these are drawn, and of all
// others some, at even distances.
const DRAWN_MAX = 2000;

function drawable() {
  // The server picks the curves of a very large study by the first objective.
  const all = objective.ranking.filter(trial => objectiveAt > 0 || trials.validated[trial]);
  if (all.length <= DRAWN_MAX) return all;
  const best = DRAWN_MAX / 2;
  const step = (all.length - best) / (DRAWN_MAX - best);
  return all.filter((_, rank) => rank < best || Math.floor((rank - best) / step) !== Math.floor((rank - best - 1) / step));
}

const drawnWorstFirst = [...drawable()].reverse();
const isDrawn = new Set(drawnWorstFirst);
const ofSome = drawnWorstFirst.length < trialCount ? ` Shows the best ${drawnWorstFirst.length / 2} trials and a sample of the rest.` : "";

// A value that is not final must not look like one that is.
const hasProvisional = comparable.length < ranked.length;
const symbolOf = trial => (hasProvisional && provisional.has(trial) ? "triangle" : "circle");
const ofProvisional = hasProvisional ? " Triangles are trials that have not completed." : "";

// Worst first, so that the best lies on top; running and marked trials above all.
function drawingOrder() {
  const others = drawnWorstFirst.filter(trial => !marked.has(trial));
  return [...others.filter(trial => !running.has(trial)), ...others.filter(trial => running.has(trial)), ...marked];
}

function lineOf(trial) {
  const many = trialCount > 60;
  if (marked.has(trial)) return { color: markColour(trial), width: 3, opacity: 1 };
  if (running.has(trial)) return { color: palette.running, width: 2.5, opacity: 1 };
  const opacity = marked.size ? 0.3 : many ? 0.6 : 0.9;
  return { color: shadeOf(trial), width: ranks[trial] === 0 ? 3 : many ? 1 : 1.6, opacity };
}

const SCALES = { "": "auto", linear: "linear", log: "log" };

// Where a trial's report of this index lies on the axis of its curve.
function placeOnAxis(trial, at) {
  return own?.places[trial][at] ?? (content.axis && trials.curves[axisName]?.[trial]?.[at]) ?? axisMark(born(trial) + at + 1);
}

function curves() {
  const known = drawnCurves[metric] || [];
  // Some trials may be so bad that the others cannot be told apart.
  const isShown = trial => chosen.get("only") !== "best" || ranks[trial] < trialCount / 4 || marked.has(trial);
  const order = drawingOrder().filter(isShown).filter(trial => (known[trial] || []).some(value => value !== null));
  const points = trial => known[trial].map((value, at) => [placeOnAxis(trial, at), scale.place(value)]).filter(point => point[1] !== null);
  const epochs = order.reduce((most, trial) => Math.max(most, born(trial) + known[trial].length), 1);
  const values = order.flatMap(trial => known[trial]);
  const wanted = chosen.get("curves") === "log" && values.some(value => value !== null && value <= 0) ? "linear" : chosen.get("curves");
  // The start of a curve is no outlier, so each trial counts with its two extremes.
  const ends = order.map(trial => known[trial].filter(value => value !== null)).flatMap(all => [Math.min(...all), Math.max(...all)]);
  const scale = scaleFor(ends, goals.find(goal => goal.metric === metric)?.maximize, wanted);
  const hover = { formatter: at => curveInWords(at.data.trial, known[at.data.trial]) };
  const item = trial => ({ trial, coords: points(trial), lineStyle: lineOf(trial) });
  const extremes = trial => {
    const values = points(trial).map(point => point[1]);
    const start = own ? placeOnAxis(trial, 0) : axisMark(1);
    return [[start, Math.min(...values)], [start, Math.max(...values)]];
  };
  const last = trial => ({
    trial,
    value: points(trial).at(-1),
    itemStyle: { color: lineOf(trial).color, opacity: lineOf(trial).opacity },
  });
  return {
    grid: { left: 70, right: 24, top: 16, bottom: 46 },
    xAxis: own ? numberAxis(own.counter, { min: "dataMin", max: "dataMax", nameGap: 28 }) : numberAxis(axisName, content.axis ? { min: 0, nameGap: 28 } : {
      min: epochs === 1 ? 0 : 1, max: epochs === 1 ? 2 : epochs, minInterval: 1, nameGap: 28,
    }),
    yAxis: metricAxis(metric, scale, { nameGap: 52 }),
    series: [
      {
        type: "lines", progressive: 0, coordinateSystem: "cartesian2d", polyline: true, tooltip: hover,
        emphasis: { lineStyle: { width: 4, opacity: 1 } },
        data: order.filter(trial => points(trial).length > 1).map(item),
      },
      { type: "scatter", progressive: 0, symbolSize: trialCount > 60 ? 4 : 7, tooltip: hover, data: order.map(last) },
      // Lines do not stretch an axis, dots do, even those of no size.
      { type: "scatter", symbolSize: 0, silent: true, data: order.flatMap(extremes) },
    ],
  };
}

function curveInWords(trial, values) {
  const list = values.length > 12 ? ["…", ...values.slice(-12).map(number)] : values.map(number);
  return `${trialInWords(trial)}<br>${escaped(metric)} by ${own?.counter ?? "epoch"}: ${list.join(", ")}`;
}

function showCurves() {
  if (!own && !trials.epochs.some((epochs, trial) => born(trial) + epochs > 1)) return;
  const { frame, controls } = section("Learning curves",
    `One line per trial, up to its last ${own ? "report" : "validated epoch"}.` + (running.size ? " Running trials are yellow." : "") + ofSome, { place: "overview-plots" });
  const choose = name => value => {
    chosen.set(name, value);
    if (name === "metric") metric = value;
    chart.draw();
  };
  controls.append(
    choice("Metric ", Object.fromEntries(Object.keys(drawnCurves).map(name => [name, name])), metric, choose("metric")),
    choice("Scale ", SCALES, chosen.get("curves"), choose("curves")),
    choice("Trials ", { "": "all", best: "best 25%" }, chosen.get("only"), choose("only")));
  ramp(controls);
  const chart = figure(frame, 290, curves);
}

// So many dots are drawn: of more, every second one, or every third.
const DOTS_MAX = 4000;

// The validated epochs of the trials that are drawn: when, what, whose.
function results() {
  const values = trials.curves[objective.metric] || {};
  return Object.entries(trials.validated).flatMap(([key, differences]) => {
    const trial = Number(key);
    const result = (at, epoch) => ({ trial, epoch: born(trial) + epoch + 1, at, value: (values[trial] || [])[epoch] ?? null });
    return Array.from(summed(differences), result)
      .filter(({ value, epoch }) => value !== null && (objectiveAt === 0 || epoch === trials.best_epoch[trial]));
  });
}

let isOverTrials = chosen.get("over") !== "time";
let chosenScale = chosen.get("scale");
let hidesStopped = chosen.get("stopped") === "no";

function bestOverTrials(shown) {
  const better = objective.maximize ? Math.max : Math.min;
  let best = null;
  const counted = new Set(comparable);
  return shown.filter(trial => counted.has(trial)).sort((a, b) => a - b).map(trial => {
    best = best === null ? objective.values[trial] : better(best, objective.values[trial]);
    return [trial, best];
  });
}

// Times, and the best value from then on. The other objectives count at a trial's best epoch only.
function bestOverTime() {
  if (objectiveAt === 0) return trials.best_so_far;
  const better = objective.maximize ? Math.max : Math.min;
  let best = null;
  return results().sort((a, b) => a.at - b.at).map(({ at, value }) => [at, best = better(best ?? value, value)]);
}

// Failed trials as crosses along the worst edge, on a hidden axis: most have no value.
function failedSeries() {
  const failed = isOverTrials ? Object.keys(trials.failures).map(Number) : [];
  return {
    type: "scatter", progressive: 0, yAxisIndex: 1, symbol: CROSS, symbolSize: trialCount > 200 ? 6 : 9, itemStyle: { color: palette.alarm },
    data: failed.map(trial => ({ trial, value: [trial, objective.maximize ? 0 : 1] })),
    tooltip: { formatter: ({ data: { trial } }) => `${trialInWords(trial)}<br>${escaped(trials.failures[trial])}` },
  };
}

function optimisationHistory() {
  const isShown = trial => !hidesStopped || trials.ends[trial] !== "stopped";
  const drawn = trial => isDrawn.has(trial) || marked.has(trial);
  const shown = ranked.filter(isShown);
  const all = isOverTrials
    ? shown.filter(drawn).map(trial => ({ trial, epoch: trials.best_epoch[trial], at: trial, value: objective.values[trial] }))
    : results().filter(({ trial }) => isShown(trial) && drawn(trial)).map(result => ({ ...result, at: result.at / clock.millis }))
      .filter((_, at, { length }) => at % Math.ceil(length / DOTS_MAX) === 0);
  const scale = scaleFor(all.map(result => result.value), objective.maximize, chosenScale);
  const words = at => `${trialInWords(at.data.trial)}<br>epoch ${at.data.epoch}: ${number(at.data.value[1])}`;
  const dot = ({ trial, epoch, at, value }) => {
    const { color, opacity } = lineOf(trial);
    return { trial, epoch, value: [at, value, scale.place(value)], symbol: symbolOf(trial), itemStyle: { color, opacity } };
  };
  const overTime = bestOverTime().map(([at, best]) => [at / clock.millis, best]);
  if (overTime.length) overTime.push([lastMoment / clock.millis, overTime.at(-1)[1]]);
  const across = isOverTrials
    ? { name: "trial", min: 0, max: Math.max(1, trialCount - 1), minInterval: 1, odd: trialCount > 20 }
    : { name: `elapsed time (${clock.unit})`, min: 0, max: lastMoment / clock.millis, odd: true };
  return {
    grid: { left: 70, right: 24, top: 16, bottom: 46 },
    xAxis: numberAxis(across.name, { ...across, scale: false, nameGap: 28 }),
    yAxis: [metricAxis(objective.metric, scale, { nameGap: 52 }), { show: false, min: 0, max: 1 }],
    series: [
      {
        type: "scatter", progressive: 0, symbolSize: all.length > 500 ? 4 : 8, tooltip: { formatter: words }, encode: { x: 0, y: 2 },
        data: (scale.log ? all.filter(({ value }) => value > 0) : all).map(dot), ...(!isOverTrials && { markLine: interruptions() }),
      },
      {
        type: "line", step: "end", symbol: "none", silent: true,
        data: (isOverTrials ? bestOverTrials(shown) : overTime).map(([at, best]) => [at, scale.place(best)]),
        lineStyle: { color: palette.ink, width: 1.5 },
      },
      failedSeries(),
    ],
  };
}

// A choice of one of `options`, texts by what is chosen.
function choice(label, options, chosen, choose) {
  const frame = document.createElement("label");
  const select = document.createElement("select");
  for (const [value, text] of Object.entries(options)) select.append(new Option(text, value, value === chosen, value === chosen));
  select.addEventListener("change", () => choose(select.value));
  frame.append(label, select);
  return frame;
}

function showHistory() {
  const { frame, controls } = section("Optimisation history",
    "The line is the best value so far. Crosses are failed trials, dashed lines interruptions." + ofProvisional + ofSome, { place: "overview-plots" });
  const kept = (name, keep) => value => {
    keep(value);
    chosen.set(name, value);
    chart.draw();
  };
  if (goals.length > 1) controls.append(objectiveChoice());
  controls.append(
    choice("X axis ", { "": "trial", time: "time" }, isOverTrials ? "" : "time", kept("over", value => { isOverTrials = value !== "time"; })),
    choice("Scale ", SCALES, chosenScale, kept("scale", value => { chosenScale = value; })),
    choice("Pruned trials ", { "": "shown", no: "hidden" }, chosen.get("stopped"), kept("stopped", value => { hidesStopped = value === "no"; })));
  const chart = figure(frame, 290, optimisationHistory);
}
