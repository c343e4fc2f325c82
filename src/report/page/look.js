// How figures look in light and dark, and the frame that each stands in.

const dark = matchMedia("(prefers-color-scheme: dark)");
const figures = [];
// Tells whether the page was drawn anew since.
const mine = drawing.signal;
let palette = readPalette();

function readPalette() {
  const style = getComputedStyle(root);
  const of = name => style.getPropertyValue("--" + name).trim();
  const names = ["card", "ink", "faint", "rule", "accent", "alarm", "running", "worst", "middle", "best"];
  const colours = Object.fromEntries(names.map(name => [name, of(name)]));
  return { ...colours, light: of("trial-light"), font: getComputedStyle(document.body).fontFamily };
}

// Neighbours in number are far apart in hue.
function colourOf(trial) {
  return `hsl(${(trial * 137.508 % 360).toFixed(0)} 58% ${palette.light})`;
}

// From the best trial's colour to the worst's, by quantile: a single outlier spoils no scale.
function shadeOf(trial) {
  return shadeAt(quantileOf(trial));
}

// The same for a share from 0, the best, to 1.
function shadeAt(share) {
  const [from, to, at] = share < 0.5
    ? [palette.best, palette.middle, share * 2] : [palette.middle, palette.worst, share * 2 - 1];
  return echarts.color.lerp(at, [from, to]);
}

function escaped(text) {
  return echarts.format.encodeHTML(String(text));
}

function trialInWords(trial) {
  const lines = [`<b>trial ${trial}</b>, ${escaped(stateOf(trial))}`];
  if (objective.values[trial] !== null) {
    const where = `rank ${ranks[trial] + 1}, epoch ${trials.best_epoch[trial]}`;
    lines.push(`${escaped(objective.metric)} ${number(objective.values[trial])} (${where})`);
  }
  for (const parameter of parameters.slice(0, 12)) {
    lines.push(`${escaped(parameter.name)} ${escaped(valueOf(parameter, trial))}`);
  }
  return lines.join("<br>");
}

function axis(more) {
  return {
    nameTextStyle: { color: palette.faint },
    axisLabel: { color: palette.faint, hideOverlap: true, ...more.label },
    axisLine: { onZero: false, lineStyle: { color: palette.rule } },
    axisTick: { lineStyle: { color: palette.rule } },
    splitLine: { lineStyle: { color: palette.rule, opacity: 0.6 } },
    minorSplitLine: { show: false },
    ...more.axis,
  };
}

// `odd`: the axis ends at an odd number, which gets no label.
function numberAxis(name, { odd, ...more }) {
  const label = { formatter: number, ...odd && { showMaxLabel: false } };
  const axisOf = { type: "value", name, nameLocation: "middle", scale: true, ...more };
  return axis({ label, axis: axisOf });
}

function metricAxis(name, scale, more) {
  const made = numberAxis(name, { ...scale.axis, ...more });
  Object.assign(made.axisLabel, { formatter: scale.label }, scale.end && { [scale.end]: true, hideOverlap: false });
  return made;
}

function basis(more) {
  return {
    animation: false,
    textStyle: { color: palette.ink, fontFamily: palette.font },
    tooltip: {
      trigger: "item",
      confine: true,
      backgroundColor: palette.card,
      borderColor: palette.rule,
      textStyle: { color: palette.ink, fontSize: 12 },
      extraCssText: "max-width: 420px; white-space: normal; overflow-wrap: anywhere",
    },
    ...more,
  };
}

// An element with a class and children; strings become text nodes.
function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

// A card with a heading, a note and room for controls and charts. Two cards that are `isHalf` share a row.
function section(title, note, { place = "analysis", isHalf = false } = {}) {
  const controls = element("div", "controls");
  const frame = element("section", isHalf ? "half" : "", element("h2", "", title), element("p", "note", note), controls);
  document.getElementById(place).append(frame);
  return { frame, controls };
}

// What a chart shows, for those who do not see it: its section's heading and note, and where there
// are several charts in it, its own name. The numbers are in the ranking.
function described(element, name) {
  const [heading, note] = ["h2", ".note"].map(part => element.closest("section").querySelector(part).textContent);
  return `${heading}${name ? ": " + name : ""}. ${note}`;
}

// A chart that redraws with `option()` when the mark, a control or the colours change.
function figure(parent, height, option, { minimum, name, after } = {}) {
  const element = document.createElement("div");
  element.style.height = height + "px";
  if (minimum) element.style.minWidth = minimum + "px";
  parent.append(element);
  element.setAttribute("role", "img");
  const aria = { enabled: true, label: { description: described(element, name) } };
  // Without Ctrl the wheel moves the page.
  element.addEventListener("wheel", event => event.ctrlKey || event.stopPropagation(), { capture: true, passive: true });
  const chart = echarts.init(element);
  const draw = () => {
    chart.setOption(basis({ aria, ...option() }), { notMerge: true });
    after?.(chart);
  };
  const one = { chart, draw, element };
  let isCounted = false;
  chart.on("finished", () => {
    // A chart that only changes its size has drawn nothing yet.
    if (isCounted || !chart.getModel()) return;
    isCounted = true;
    drawn();
  });
  chart.on("click", event => {
    const trial = event.data && event.data.trial;
    if (trial !== undefined) mark(trial, event.event.event);
  });
  figures.push(one);
  const observer = new ResizeObserver(() => chart.resize());
  observer.observe(element);
  drawing.signal.addEventListener("abort", () => observer.disconnect());
  return one;
}

function drawn() {
  root.dataset.drawn = Number(root.dataset.drawn) + 1;
}

// A click marks one trial, or none if it was the one that is marked. With Ctrl or Shift the others keep their marks.
function mark(trial, { ctrlKey, metaKey, shiftKey } = {}) {
  const others = [...marked].filter(other => other !== trial);
  const kept = ctrlKey || metaKey || shiftKey ? others : [];
  markAll(marked.has(trial) && others.length === kept.length ? kept : [...kept, trial]);
}

function markAll(list) {
  marked.clear();
  list.forEach(trial => marked.add(trial));
  chosen.set("trials", list.join(" "));
  showMarks();
  drawAll();
  fill(view).then(isMore => isMore && drawAll(), () => {});
}

// Figures that are still to be drawn.
let waiting = [];

// While a study changes, figures far from the view would be taken away before anybody sees them.
const farFrom = root.dataset.renewed ? performance.now() + 1500 : 0;

// Draws all figures, the nearest to what is in view first, so that the page answers meanwhile.
function drawAll() {
  const isIdle = waiting.length === 0;
  waiting = [...figures];
  if (!isIdle) return;
  // At first the numbers are shown; later figures are never seen to be empty.
  if (root.dataset.renewed) queueMicrotask(drawNext);
  else requestAnimationFrame(() => setTimeout(drawNext));
}

function drawNext() {
  if (drawing.signal !== mine) return;
  const distance = ({ element }) => {
    // Plots in a closed tab come last.
    if (element.closest("[inert]")) return Number.MAX_SAFE_INTEGER;
    const { top, bottom } = element.getBoundingClientRect();
    return Math.max(0, top - innerHeight, -bottom);
  };
  waiting.sort((a, b) => distance(b) - distance(a));
  if (performance.now() < farFrom && distance(waiting.at(-1)) > innerHeight / 2) return setTimeout(drawNext, 50);
  do waiting.pop().draw();
  while (waiting.length && distance(waiting.at(-1)) === 0);
  if (waiting.length) setTimeout(drawNext);
}

// One trial stands out from all others; several stand out from each other too.
function markColour(trial) {
  const at = [...marked].indexOf(trial);
  return at === 0 ? palette.accent : `hsl(${(20 + at * 137.508) % 360} 65% ${palette.light})`;
}

function ramp(controls) {
  const legend = document.createElement("span");
  const bar = document.createElement("span");
  bar.className = "ramp";
  legend.append("best", bar, "worst");
  controls.append(legend);
}

const CROSS = "path://M0 2L2 0L6 4L10 0L12 2L8 6L12 10L10 12L6 8L2 12L0 10L4 6Z";

// Vertical lines where the study was interrupted.
function interruptions() {
  return {
    silent: true,
    symbol: "none",
    animation: false,
    label: { show: false },
    lineStyle: { color: palette.alarm, type: "dashed", width: 1 },
    data: content.interruptions.map(at => ({ xAxis: at / clock.millis })),
  };
}
