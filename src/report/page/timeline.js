// The hop timeline: what ran on which slot, when.

// Labels are only drawn where a unit is this wide, in pixels.
const LABEL_FROM = 18;

// More bars than this are not drawn at once: nobody could tell them apart.
const BARS_MAX = 12000;

// The window of time that is shown, and the units drawn in it.
let view = [0, lastMoment];
const chosenView = chosen.get("time").split("-").map(Number);
if (chosenView.length === 2 && chosenView[0] < chosenView[1]) view = chosenView.map(at => Math.min(at, lastMoment));
let bars = [];
// Into how many cells of a slot the window is cut if not all units in it are drawn, else 0.
let cells = 0;

// The units in view. Where several of a slot would share a few pixels, the longest of them.
function barsInView() {
  const [from, to] = view;
  const inView = [];
  for (let at = 0; at < start.length; at++) {
    if (start[at] <= to && start[at] + units.millis[at] >= from) inView.push(at);
  }
  cells = units.cells;
  if (inView.length <= BARS_MAX) return inView;
  cells = Math.floor(BARS_MAX / units.slots.length);
  const longest = new Map();
  for (const at of inView) {
    const cell = Math.floor((start[at] - from) / (to - from) * cells) * units.slots.length + units.slot[at];
    const other = longest.get(cell);
    const wins = other === undefined || marked.has(units.trial[at])
      || (!marked.has(units.trial[other]) && units.millis[at] > units.millis[other]);
    if (wins) longest.set(cell, at);
  }
  return [...longest.values()];
}

function bar(at) {
  return [start[at] / clock.millis, (start[at] + units.millis[at]) / clock.millis, units.slot[at]];
}

// A slot by the name of its node. A journal has only their numbers, which tell nobody anything: these are counted.
function slotName(at) {
  const [node, index] = units.slots[at].split(".");
  if (index === undefined) return `slot ${node}`;
  const nodes = [...new Set(units.slots.map(slot => slot.split(".")[0]))];
  return `${content.live?.nodeNames.get(Number(node)) ?? "node " + (nodes.indexOf(node) + 1)} · ${index}`;
}

function unitInWords(at) {
  const partition = units.partition[at];
  const lines = [
    `<b>trial ${units.trial[at]}</b>, epoch ${units.epoch[at]}${partition < 0 ? ", validation" : hasPartitions ? ", partition " + partition : ""}`,
    `loss ${number(units.loss[at])}`,
    `${escaped(slotName(units.slot[at]))}, ${number(units.millis[at])} ms from ${number(start[at] / clock.millis)} ${clock.unit}`,
    `attempt ${units.retried[at] || 1} (term ${term[at]}, assignment ${attempt[at]})`,
  ];
  return lines.join("<br>");
}

function failureInWords(failed) {
  const what = failed.partition < 0 ? "validation" : hasPartitions ? "partition " + failed.partition : "training";
  return `<b>failed: trial ${failed.trial}</b>, epoch ${failed.epoch}, ${what}<br>${escaped(failed.why)}`;
}

function unitShape(colours) {
  return (params, api) => {
    const at = bars[params.dataIndex];
    const trial = units.trial[at];
    const [x, y] = api.coord([api.value(0), api.value(2)]);
    const least = cells ? Math.ceil(params.coordSys.width / cells) : 1;
    const width = Math.max(least, api.coord([api.value(1), 0])[0] - x);
    const full = Math.max(2, api.size([0, 1])[1] * 0.82);
    const height = units.partition[at] < 0 ? full / 2 : full;
    const area = params.coordSys;
    const from = Math.max(x, area.x);
    const to = Math.min(x + width, area.x + area.width);
    if (to <= from) return null;
    const fill = marked.has(trial) ? markColour(trial) : colours[trial];
    const opacity = marked.size === 0 || marked.has(trial) ? 1 : 0.18;
    const shape = { type: "rect", shape: { x: from, y: y - height / 2, width: to - from, height }, style: { fill, opacity } };
    if (to - from < LABEL_FROM || full < 12 || opacity < 1) return shape;
    const label = { text: String(trial), fill: "#fff", stroke: fill, lineWidth: 2, fontSize: 10 };
    return { ...shape, textContent: { style: label }, textConfig: { position: "inside" } };
  };
}

// The ways of the marked trials from slot to slot, with a gap after each.
function hops() {
  const paths = new Map([...marked].map(trial => [trial, []]));
  for (let at = 0; at < start.length; at++) {
    const path = paths.get(units.trial[at]);
    if (!path) continue;
    const [from, to, slot] = bar(at);
    path.push([from, slot], [to, slot]);
  }
  return [...paths.values()].flatMap(path => [...path, ["-", "-"]]);
}

function timeline() {
  const count = units.slots.length;
  const colours = Array.from({ length: trialCount }, (_, trial) => colourOf(trial));
  const failed = units.failed.map(one => ({
    trial: one.trial, value: [one.at / clock.millis, one.slot], words: failureInWords(one),
  }));
  const window = { startValue: view[0] / clock.millis, endValue: view[1] / clock.millis };
  bars = barsInView();
  const every = Math.max(1, Math.ceil(count / 40));
  const label = { formatter: at => (at in units.slots && at % every === 0 ? slotName(at) : "") };
  return {
    grid: { left: 8, right: 24, top: 12, bottom: 64, containLabel: true },
    xAxis: numberAxis(`elapsed time (${clock.unit})`, {
      min: 0, max: lastMoment / clock.millis, odd: true, scale: false, nameGap: 26, splitLine: { show: false },
    }),
    yAxis: axis({
      label,
      axis: {
        type: "value", inverse: true,
        min: -0.5, max: Math.max(count, 1) - 0.5, interval: 0.5, splitLine: { show: false }, axisTick: { show: false },
      },
    }),
    dataZoom: [
      { type: "slider", ...window, showDataShadow: false, bottom: 10, height: 22, filterMode: "none", textStyle: { color: palette.faint }, labelFormatter: number },
      { type: "inside", ...window, zoomOnMouseWheel: "ctrl", filterMode: "none" },
    ],
    series: [
      {
        id: "units", type: "custom", dimensions: ["from", "to", "slot"], encode: { x: [0, 1], y: 2 }, data: bars.map(bar),
        renderItem: unitShape(colours), tooltip: { formatter: at => unitInWords(bars[at.dataIndex]) },
        progressive: 0, markLine: interruptions(),
      },
      { type: "line", symbol: "none", silent: true, data: hops(), lineStyle: { color: palette.ink, width: 1 } },
      {
        type: "scatter", data: failed, symbolSize: 13, itemStyle: { color: palette.alarm, borderColor: palette.card, borderWidth: 1.5 },
        symbol: CROSS,
        tooltip: { formatter: at => at.data.words },
      },
    ],
  };
}

function showTimeline() {
  const { frame, controls } = section("Timeline",
    "One bar per work unit, coloured by trial; trials hop between slots. Thin bars are validations, crosses failed attempts. " +
    "Zoom with the slider or Ctrl + scroll; drag to pan.", { place: "timeline" });
  const label = document.createElement("label");
  const input = document.createElement("input");
  Object.assign(input, { type: "number", id: "marked", min: 0, max: Math.max(0, trialCount - 1), placeholder: "none" });
  input.addEventListener("change", () => {
    const trial = Number(input.value);
    markAll(input.value !== "" && trial in trials.ends ? [trial] : []);
  });
  label.append("Select trial ", input);
  controls.append(label);
  const height = Math.min(900, Math.max(200, 100 + 24 * units.slots.length));
  const { chart } = figure(frame, height, timeline);
  const renew = () => {
    bars = barsInView();
    chart.setOption({ series: [{ id: "units", data: bars.map(bar) }] }, { lazyUpdate: true });
  };
  let resting;
  chart.on("click", { seriesIndex: 0 }, event => mark(units.trial[bars[event.dataIndex]], event.event.event));
  chart.on("datazoom", () => {
    const { startValue, endValue } = chart.getOption().dataZoom[0];
    view = [startValue * clock.millis, endValue * clock.millis];
    const isWhole = view[0] <= 0 && view[1] >= lastMoment;
    chosen.set("time", isWhole ? "" : view.map(Math.round).join("-"));
    renew();
    clearTimeout(resting);
    resting = setTimeout(() => fill(view).then(isMore => isMore && renew(), () => {}), 200);
  });
}
