// Halving: how many trials came to each rung, and what they came to there.

const rungs = Object.entries(content.rungs).map(([epoch, list]) => ({ epoch: Number(epoch), list }));

function isStoppedAt(trial, epoch) {
  return trials.ends[trial] === "stopped" && trials.epochs[trial] === epoch;
}

function rungAxis() {
  const names = rungs.map(({ epoch }) => (epoch === content.epochs ? `${axisMark(epoch)} (last)` : String(axisMark(epoch))));
  const of = { type: "category", name: axisName, nameLocation: "middle", nameGap: 28, data: names, splitLine: { show: false } };
  return axis({ axis: of });
}

function rungCounts() {
  const stopped = rungs.map(({ epoch, list }) => list.filter(trial => isStoppedAt(trial, epoch)).length);
  const words = at => {
    const all = rungs[at.dataIndex].list.length;
    return `<b>${escaped(axisName)} ${axisMark(rungs[at.dataIndex].epoch)}</b><br>${all} trials reached this rung<br>${stopped[at.dataIndex]} were pruned here`;
  };
  const bar = (name, color, data) => ({
    name, type: "bar", stack: "all", barMaxWidth: 60, itemStyle: { color }, data, tooltip: { formatter: words },
    label: { show: true, color: palette.ink, textBorderColor: palette.card, textBorderWidth: 2, formatter: at => at.value || "" },
  });
  return {
    legend: { top: 0, right: 0, textStyle: { color: palette.faint }, selectedMode: false },
    grid: { left: 62, right: 20, top: 30, bottom: 46 },
    xAxis: rungAxis(),
    yAxis: numberAxis("trials", { scale: false, minInterval: 1, nameGap: 46 }),
    series: [
      bar("promoted", palette.middle, rungs.map(({ list }, at) => list.length - stopped[at])),
      bar("pruned", palette.worst, stopped),
    ],
  };
}

function rungValues() {
  const values = trials.curves[objective.metric] || [];
  const data = rungs.flatMap(({ epoch, list }, at) => list.map(trial => {
    const { color, opacity } = lineOf(trial);
    const value = [at + jitter(trial), (values[trial] || [])[epoch - 1] ?? null];
    return { trial, epoch, value, itemStyle: { color, opacity } };
  })).filter(dot => dot.value[1] !== null);
  const words = ({ data: { trial, epoch, value } }) =>
    `${escaped(axisName)} ${axisMark(epoch)}: ${number(value[1])}${isStoppedAt(trial, epoch) ? ", pruned here" : ""}<br>${trialInWords(trial)}`;
  const scale = scaleFor(data.map(dot => dot.value[1]), objective.maximize);
  for (const { value } of data) value.push(scale.place(value[1]));
  const rung = { range: "choice", name: axisName, values: rungs.map(({ epoch }) => String(axisMark(epoch))) };
  return {
    grid: { left: 62, right: 20, top: 30, bottom: 46 },
    xAxis: parameterAxis(rung),
    yAxis: metricAxis(objective.metric, scale, { nameGap: 46 }),
    series: [{
      type: "scatter", progressive: 0, symbolSize: trialCount > 200 ? 4 : 8, data, encode: { x: 0, y: 2 }, tooltip: { formatter: words },
    }],
  };
}

function showRungs() {
  if (rungs.length === 0) return;
  const { frame, controls } = section("Rungs",
    "The epochs at which trials were compared: how many reached each rung, and their values there.");
  ramp(controls);
  const many = document.createElement("div");
  many.className = "many";
  frame.append(many);
  figure(many, 300, rungCounts, { name: "trials" });
  figure(many, 300, rungValues, { name: objective.metric });
}
