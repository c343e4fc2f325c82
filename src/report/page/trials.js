// Learning curves and the objective over time.

let metric = trials.curves[chosen.get("metric")] ? chosen.get("metric") : content.metric;

// More trials could not be told apart, and take long to draw: the best half of these are drawn, and of all
// others some, at even distances.
const DRAWN_MAX = 2000;

function drawable() {
  const all = trials.ranking.filter(trial => trials.validated[trial]);
  if (all.length <= DRAWN_MAX) return all;
  const best = DRAWN_MAX / 2;
  const step = (all.length - best) / (DRAWN_MAX - best);
  return all.filter((_, rank) => rank < best || Math.floor((rank - best) / step) !== Math.floor((rank - best - 1) / step));
}

const drawnWorstFirst = [...drawable()].reverse();
const isDrawn = new Set(drawnWorstFirst);
const ofSome = drawnWorstFirst.length < trialCount ? ` Of so many trials, the best ${drawnWorstFirst.length / 2} are drawn, and some of the others.` : "";

// Worst first, so that the best lies on top; marked trials above all.
function drawingOrder() {
  return [...drawnWorstFirst.filter(trial => !marked.has(trial)), ...marked];
}

function lineOf(trial) {
  const many = trialCount > 60;
  if (marked.has(trial)) return { color: markColour(trial), width: 3, opacity: 1 };
  const opacity = marked.size ? 0.15 : many ? 0.6 : 0.9;
  return { color: shadeOf(trial), width: ranks[trial] === 0 ? 3 : many ? 1 : 1.6, opacity };
}

const SCALES = { "": "as it fits", linear: "linear", log: "logarithmic" };

function curves() {
  const known = trials.curves[metric] || [];
  // Some trials may be so bad that the others cannot be told apart.
  const isShown = trial => chosen.get("only") !== "best" || ranks[trial] < trialCount / 4 || marked.has(trial);
  const order = drawingOrder().filter(isShown).filter(trial => (known[trial] || []).some(value => value !== null));
  const points = trial => known[trial].map((value, at) => [born(trial) + at + 1, value]).filter(point => point[1] !== null);
  const epochs = order.reduce((most, trial) => Math.max(most, born(trial) + known[trial].length), 1);
  const [scale, values] = [chosen.get("curves"), order.flatMap(trial => known[trial])];
  const log = scale ? scale === "log" && values.every(value => value === null || value > 0) : wantsLog(values);
  const hover = { formatter: at => curveInWords(at.data.trial, known[at.data.trial]) };
  const item = trial => ({ trial, coords: points(trial), lineStyle: lineOf(trial) });
  const extremes = trial => {
    const values = points(trial).map(point => point[1]);
    return [[1, Math.min(...values)], [1, Math.max(...values)]];
  };
  const last = trial => ({
    trial,
    value: points(trial).at(-1),
    itemStyle: { color: lineOf(trial).color, opacity: lineOf(trial).opacity },
  });
  return {
    grid: { left: 70, right: 24, top: 16, bottom: 46 },
    xAxis: numberAxis("epoch", {
      min: epochs === 1 ? 0 : 1, max: epochs === 1 ? 2 : epochs, minInterval: 1, nameGap: 28,
    }),
    yAxis: numberAxis(metric, { type: log ? "log" : "value", nameGap: 52 }),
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
  return `${trialInWords(trial)}<br>${escaped(metric)} by epoch: ${list.join(", ")}`;
}

function showCurves() {
  const { frame, controls } = section("Learning curves",
    "A line for each trial; it ends where the trial ended. Failed trials end at their last validated epoch." + ofSome);
  const choose = name => value => {
    chosen.set(name, value);
    if (name === "metric") metric = value;
    chart.draw();
  };
  controls.append(
    choice("metric ", Object.fromEntries(Object.keys(trials.curves).map(name => [name, name])), metric, choose("metric")),
    choice("scale ", SCALES, chosen.get("curves"), choose("curves")),
    choice("trials ", { "": "all", best: "the best quarter" }, chosen.get("only"), choose("only")));
  ramp(controls);
  const chart = figure(frame, 380, curves);
}

// So many dots are drawn: of more, every second one, or every third.
const DOTS_MAX = 4000;

// The validated epochs of the trials that are drawn: when, what, whose.
function results() {
  const values = trials.curves[content.metric] || {};
  return Object.entries(trials.validated).flatMap(([key, differences]) => {
    const trial = Number(key);
    const result = (at, epoch) => ({ trial, epoch: born(trial) + epoch + 1, at, value: (values[trial] || [])[epoch] ?? null });
    return Array.from(summed(differences), result).filter(({ value }) => value !== null);
  });
}

let isOverTrials = chosen.get("over") === "trials";
let chosenScale = chosen.get("scale");
let hidesStopped = chosen.get("stopped") === "no";

function bestOverTrials(shown) {
  const better = content.maximize ? Math.max : Math.min;
  let best = null;
  return [...shown].sort((a, b) => a - b).map(trial => {
    best = best === null ? trials.objective[trial] : better(best, trials.objective[trial]);
    return [trial, best];
  });
}

function progressOfStudy() {
  const isShown = trial => !hidesStopped || trials.ends[trial] !== "stopped";
  const drawn = trial => isDrawn.has(trial) || marked.has(trial);
  const shown = ranked.filter(isShown);
  const all = isOverTrials
    ? shown.filter(drawn).map(trial => ({ trial, epoch: trials.best_epoch[trial], at: trial, value: trials.objective[trial] }))
    : results().filter(({ trial }) => isShown(trial) && drawn(trial)).map(result => ({ ...result, at: result.at / clock.millis }))
      .filter((_, at, { length }) => at % Math.ceil(length / DOTS_MAX) === 0);
  const isLog = chosenScale ? chosenScale === "log" : wantsLog(all.map(result => result.value));
  const words = at => `${trialInWords(at.data.trial)}<br>epoch ${at.data.epoch}: ${number(at.data.value[1])}`;
  const dot = ({ trial, epoch, at, value }) => {
    const { color, opacity } = lineOf(trial);
    return { trial, epoch, value: [at, value], itemStyle: { color, opacity } };
  };
  const overTime = trials.best_so_far.map(([at, best]) => [at / clock.millis, best]);
  if (overTime.length) overTime.push([lastMoment / clock.millis, overTime.at(-1)[1]]);
  const across = isOverTrials
    ? { name: "trial", min: 0, max: Math.max(1, trialCount - 1), minInterval: 1 }
    : { name: `running time (${clock.unit})`, min: 0, max: lastMoment / clock.millis, odd: true };
  return {
    grid: { left: 70, right: 24, top: 16, bottom: 46 },
    xAxis: numberAxis(across.name, { ...across, scale: false, nameGap: 28 }),
    yAxis: numberAxis(content.metric, { type: isLog ? "log" : "value", nameGap: 52 }),
    series: [
      {
        type: "scatter", progressive: 0, symbolSize: all.length > 500 ? 4 : 8, tooltip: { formatter: words },
        data: (isLog ? all.filter(({ value }) => value > 0) : all).map(dot), ...(!isOverTrials && { markLine: interruptions() }),
      },
      {
        type: "line", step: "end", symbol: "none", silent: true, data: isOverTrials ? bestOverTrials(shown) : overTime,
        lineStyle: { color: palette.ink, width: 1.5 },
      },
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

function showOverTime() {
  const { frame, controls } = section("Objective as the study goes on",
    "A dot for each validated epoch, or for each trial at its best epoch; a line for the best so far. Interruptions take no time; dashed lines mark them." + ofSome);
  const kept = (name, keep) => value => {
    keep(value);
    chosen.set(name, value);
    chart.draw();
  };
  controls.append(
    choice("over ", { "": "running time", trials: "trials" }, chosen.get("over"), kept("over", value => { isOverTrials = value === "trials"; })),
    choice("scale ", SCALES, chosenScale, kept("scale", value => { chosenScale = value; })),
    choice("stopped trials ", { "": "shown", no: "hidden" }, chosen.get("stopped"), kept("stopped", value => { hidesStopped = value === "no"; })));
  ramp(controls);
  const chart = figure(frame, 340, progressOfStudy);
}
