// Which trial went on from which.

// A row for each trial, free again when that one has ended: as many as trained at the same time.
function lineageRows() {
  const rows = new Array(trialCount);
  const free = [];
  const order = trials.ends.map((_, trial) => trial).sort((a, b) => born(a) - born(b) || a - b);
  for (const trial of order) {
    let row = free.findIndex(from => from <= born(trial));
    if (row < 0) row = free.length;
    free[row] = lastEpoch(trial);
    rows[trial] = row;
  }
  return rows;
}

function lastEpoch(trial) {
  return born(trial) + Math.max(1, trials.epochs[trial]);
}

// A trial, the one it went on from, and so on.
function ancestry(trial) {
  const line = new Set();
  for (let next = trial; next !== undefined; [next] = trials.from[next] || []) line.add(next);
  return line;
}

function lineage() {
  const rows = lineageRows();
  const height = rows.reduce((most, row) => Math.max(most, row), 0) + 1;
  const line = new Set([...marked].flatMap(trial => [...ancestry(trial)]));
  const colour = trial => (objective.values[trial] === null ? palette.alarm : shadeOf(trial));
  const style = trial => ({
    color: line.has(trial) ? palette.accent : colour(trial),
    opacity: marked.size === 0 || line.has(trial) ? 1 : 0.3,
    width: Math.min(10, Math.max(1, 0.6 * 300 / height)),
  });
  const all = trials.ends.map((_, trial) => trial);
  const bar = trial => ({
    trial, coords: [[born(trial), rows[trial]], [lastEpoch(trial), rows[trial]]], lineStyle: style(trial),
  });
  const link = ([child, [donor, epoch]]) => {
    const trial = Number(child);
    const isMarked = line.has(trial);
    const lineStyle = { color: isMarked ? palette.accent : palette.faint, width: isMarked ? 2 : 1, opacity: isMarked || marked.size === 0 ? 0.8 : 0.2 };
    // Aslant, so that links of one epoch do not hide each other.
    return { trial, coords: [[epoch - 0.5, rows[donor]], [epoch, rows[trial]]], lineStyle };
  };
  const words = ({ data: { trial } }) => {
    const from = trials.from[trial];
    return trialInWords(trial) + (from ? `<br>continued from trial ${from[0]} after epoch ${from[1]}` : "");
  };
  const lines = { type: "lines", coordinateSystem: "cartesian2d", progressive: 0, tooltip: { formatter: words } };
  return {
    grid: { left: 30, right: 24, top: 8, bottom: 46 },
    xAxis: numberAxis("epoch", { min: 0, max: content.epochs, minInterval: 1, nameGap: 28 }),
    yAxis: { type: "value", show: false, inverse: true, min: -0.7, max: height - 0.3 },
    series: [
      { ...lines, data: all.map(bar) },
      { ...lines, data: Object.entries(trials.from).map(link) },
    ],
  };
}

function showLineage() {
  if (Object.keys(trials.from).length === 0) return;
  const { frame, controls } = section("Lineage",
    "One bar per trial, from its first epoch to its last. Thin lines link a trial to the parent whose checkpoint it started from; click a trial to highlight its ancestors.");
  ramp(controls);
  const rows = lineageRows().reduce((most, row) => Math.max(most, row), 0) + 1;
  figure(frame, Math.min(700, Math.max(180, 60 + 16 * rows)), lineage);
}
