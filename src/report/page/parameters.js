// The searched parameters against each other and against the objective.

// A place in a list of values cannot be told from its neighbours if dots lie on each other.
function jitter(trial) {
  return ((trial * 0.618034) % 1 - 0.5) * 0.4;
}

function cut(text, length) {
  return text.length > length ? text.slice(0, length - 1) + "…" : text;
}

function parallelAxis(parameter, dim) {
  const shared = {
    dim,
    id: `axis${dim}`,
    name: cut(parameter.name, 18),
    nameTextStyle: { color: palette.ink },
    z: 20,
    axisLabel: {
      color: palette.ink, backgroundColor: palette.card, padding: [1, 3], borderRadius: 2,
      formatter: number, showMinLabel: true, showMaxLabel: true,
    },
    axisLine: { lineStyle: { color: palette.faint } },
    axisTick: { lineStyle: { color: palette.faint } },
  };
  if (parameter.range === "choice") {
    const axisLabel = { ...shared.axisLabel, formatter: text => cut(text, 14), interval: parameter.values.length > 25 ? "auto" : 0 };
    return { ...shared, type: "category", data: [...(isOptional(parameter) ? [NOT_SET] : []), ...parameter.values], axisLabel };
  }
  const { low, high, log, integer } = parameter;
  const min = isOptional(parameter) ? placeOfNotSet(parameter) : low;
  const formatter = value => {
    if (value < low && !isNear(value, low)) return isNear(value, min) ? NOT_SET : "";
    return integer && !isNear(value, Math.round(value)) ? "" : number(value);
  };
  const axisLabel = { ...shared.axisLabel, formatter: value => (formatter(value) ? `{shown|${formatter(value)}}` : ""), backgroundColor: undefined };
  axisLabel.rich = { shown: { color: palette.ink, backgroundColor: palette.card, padding: [1, 3], borderRadius: 2 } };
  return { ...shared, type: log ? "log" : "value", min, max: high, axisLabel, ...(integer && { minInterval: 1 }) };
}

// A trial without a conditional parameter crosses its axis at this label, below the range.
const NOT_SET = "not set";
const isOptional = parameter => parameter.at?.includes(null);

function placeOfNotSet({ low, high, log }) {
  return log ? low * (low / high) ** 0.2 : low - 0.2 * (high - low);
}

// The objective as the first axis, which needs no scrolling. Its values come last in a trial's line.
function objectiveAxis(dim) {
  const made = parallelAxis({ name: objective.metric, range: "numbers" }, dim);
  made.axisLabel.formatter = value => `{shown|${objectiveScale.label(value)}}`;
  return { ...made, ...objectiveScale.axis, scale: true };
}

function parallel() {
  const axes = [objectiveAxis(parameters.length), ...parameters.map(parallelAxis)];
  const place = (parameter, trial) => {
    const at = parameter.at[trial];
    if (parameter.range === "choice") return at === null ? NOT_SET : parameter.values[at];
    return at ?? placeOfNotSet(parameter);
  };
  const line = trial => {
    const result = objective.values[trial];
    const value = [...parameters.map(parameter => place(parameter, trial)), objectiveScale.place(result)].map(at => at ?? "-");
    const failed = { color: palette.alarm, width: 1, opacity: 0.7, type: "dashed" };
    return { trial, value, lineStyle: result === null && !marked.has(trial) ? failed : lineOf(trial) };
  };
  return {
    parallel: { left: 60, right: 80, top: 36, bottom: 24 },
    parallelAxis: axes,
    series: [{
      type: "parallel",
      progressive: 0,
      tooltip: { formatter: at => trialInWords(at.data.trial) },
      inactiveOpacity: 0.03,
      activeOpacity: 1,
      emphasis: { lineStyle: { width: 4, opacity: 1 } },
      data: drawingOrder().filter(trial => objective.values[trial] !== null || trials.ends[trial] !== "unfinished").map(line),
    }],
  };
}

function showParallel() {
  if (parameters.length === 0 || trialCount === 0) return;
  const { frame, controls } = section("Parallel coordinates",
    "One line per trial, dashed if it has ended without a value. Drag along an axis to filter by a range; click the axis to clear it." + ofSome);
  ramp(controls);
  const wide = document.createElement("div");
  wide.className = "wide";
  frame.append(wide);
  const { chart } = figure(wide, 400, parallel, { minimum: 130 * (parameters.length + 1), after: selectOnAxes });
  chart.on("axisareaselected", ({ parallelAxisId, intervals }) => {
    chosen.set(parallelAxisId, intervals.map(ends => ends.map(end => end.toPrecision(5)).join("_")).join(" "));
  });
}

// What was dragged on each axis stands in the address: `axis2=0.1_0.3`.
function selectOnAxes(chart) {
  for (let dim = 0; dim <= parameters.length; dim++) {
    const parallelAxisId = `axis${dim}`;
    const intervals = chosen.get(parallelAxisId).split(" ").map(ends => ends.split("_").map(Number)).filter(([low, high]) => low <= high);
    if (intervals.length) chart.dispatchAction({ type: "axisAreaSelect", parallelAxisId, intervals });
  }
}

function parameterAxis(parameter) {
  const name = { name: cut(parameter.name, 40), nameGap: 28 };
  if (parameter.range === "numbers") {
    const range = { min: parameter.low, max: parameter.high, ...(parameter.integer && { minInterval: 1 }) };
    return numberAxis(name.name, { ...name, type: parameter.log ? "log" : "value", ...range });
  }
  const formatter = at => cut(parameter.values[at] ?? "", 12);
  const last = parameter.values.length - 0.5;
  const whole = { min: -0.5, max: last, interval: 1 };
  const all = { customValues: parameter.values.map((_, at) => at), formatter };
  return axis({ label: all, axis: { type: "value", nameLocation: "middle", ...name, ...whole, splitLine: { show: false }, axisTick: { show: false } } });
}

function against(parameter) {
  const dot = trial => {
    const at = parameter.at[trial] + (parameter.range === "choice" ? jitter(trial) : 0);
    const { color, opacity } = lineOf(trial);
    return { trial, value: [at, objectiveScale.place(objective.values[trial])], symbol: symbolOf(trial), itemStyle: { color, opacity } };
  };
  const known = drawingOrder().filter(trial => objective.values[trial] !== null && parameter.at[trial] !== null);
  return {
    grid: { left: 62, right: 20, top: 12, bottom: 46 },
    xAxis: parameterAxis(parameter),
    yAxis: metricAxis(objective.metric, objectiveScale, { nameGap: 48 }),
    series: [{
      type: "scatter", progressive: 0, symbolSize: trialCount > 200 ? 4 : 8, data: known.map(dot),
      tooltip: { formatter: at => trialInWords(at.data.trial) },
    }],
  };
}

function showAgainst() {
  const shown = parameters.filter(({ at }) => ranked.some(trial => at[trial] !== null));
  if (shown.length === 0) return;
  const { frame, controls } = section("Slice plots",
    "The objective against each hyperparameter, one point per trial. Categorical values are jittered." + ofProvisional + ofSome);
  ramp(controls);
  const many = document.createElement("div");
  many.className = "many";
  frame.append(many);
  for (const parameter of shown) {
    figure(many, 250, () => against(parameter), { name: parameter.name });
  }
}
