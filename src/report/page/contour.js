// Two parameters together: where good trials lie.

// A range is cut into so many cells; a value of a list is a cell of its own.
const CONTOUR_CELLS = 128;
// The mean rank is drawn in this many bands.
const CONTOUR_LEVELS = 8;
// The standard deviation of what is smoothed over, as a share of a range.
const CONTOUR_WIDTH = 0.06;
// Fewer trials say nothing about what lies between them.
const CONTOUR_TRIALS_MIN = 10;
// So many pixels has each side of the picture, which is stretched over the figure.
const CONTOUR_PIXELS = 256;

const parameterNamed = (name, otherwise) => {
  const at = parameters.findIndex(parameter => parameter.name === name);
  return at < 0 ? otherwise : at;
};
let across = parameterNamed(chosen.get("across"), byImportance[0]);
// Conditional parameters may exclude each other.
const occursWithAcross = at => at !== across && ranked.some(trial => parameters[at].at[trial] !== null && parameters[across].at[trial] !== null);
let upwards = parameterNamed(chosen.get("upwards"), byImportance.find(occursWithAcross));

// Where a trial lies on a parameter, from 0 to 1.
function shareOf(parameter, trial) {
  const at = parameter.at[trial];
  if (parameter.range === "choice") return (at + 0.5) / parameter.values.length;
  const scaled = parameter.log ? Math.log : value => value;
  return (scaled(at) - scaled(parameter.low)) / (scaled(parameter.high) - scaled(parameter.low));
}

function cellsOf(parameter) {
  return parameter.range === "choice" ? parameter.values.length : CONTOUR_CELLS;
}

// Smooths rows of `length` cells that lie `step` apart. Values of a list stay apart.
function smoothed(cells, parameter, step, starts) {
  if (parameter.range === "choice") return cells;
  const width = CONTOUR_WIDTH * CONTOUR_CELLS;
  const reach = Math.ceil(3 * width);
  const weights = Array.from({ length: reach + 1 }, (_, distance) => Math.exp(-0.5 * (distance / width) ** 2));
  const result = new Float64Array(cells.length);
  for (const start of starts) {
    for (let at = 0; at < CONTOUR_CELLS; at++) {
      const last = Math.min(CONTOUR_CELLS - 1, at + reach);
      for (let other = Math.max(0, at - reach); other <= last; other++) {
        result[start + at * step] += weights[Math.abs(at - other)] * cells[start + other * step];
      }
    }
  }
  return result;
}

// For each cell how many trials are near, and the sum of their quantiles.
function nearby(x, y, known) {
  const [columns, rows] = [cellsOf(x), cellsOf(y)];
  let counts = new Float64Array(columns * rows);
  let sums = new Float64Array(columns * rows);
  const cell = (share, cells) => Math.min(cells - 1, Math.max(0, Math.floor(share * cells)));
  for (const trial of known) {
    const at = cell(shareOf(y, trial), rows) * columns + cell(shareOf(x, trial), columns);
    counts[at] += 1;
    sums[at] += quantileOf(trial);
  }
  const along = Array.from({ length: rows }, (_, row) => row * columns);
  const down = Array.from({ length: columns }, (_, column) => column);
  [counts, sums] = [counts, sums].map(cells => smoothed(smoothed(cells, x, 1, along), y, columns, down));
  return { columns, rows, counts, sums };
}

// The mean rank around each place, in the colours of the trials; paler where fewer trials are near.
function picture(x, y, known) {
  const { columns, rows, counts, sums } = nearby(x, y, known);
  const canvas = document.createElement("canvas");
  canvas.width = canvas.height = CONTOUR_PIXELS;
  const context = canvas.getContext("2d");
  // Whole pixels: no seams between the cells.
  const edge = (at, cells) => Math.round(at * CONTOUR_PIXELS / cells);
  counts.forEach((count, at) => {
    if (count < 0.05) return;
    context.globalAlpha = count < 0.5 ? 0.3 : 0.6;
    const level = Math.min(CONTOUR_LEVELS - 1, Math.floor(CONTOUR_LEVELS * sums[at] / count));
    context.fillStyle = shadeAt(level / (CONTOUR_LEVELS - 1));
    const [column, row] = [at % columns, rows - 1 - Math.floor(at / columns)];
    const [left, top] = [edge(column, columns), edge(row, rows)];
    context.fillRect(left, top, edge(column + 1, columns) - left, edge(row + 1, rows) - top);
  });
  return canvas;
}

function contour() {
  const [x, y] = [parameters[across], parameters[upwards]];
  const known = drawingOrder().filter(trial =>
    objective.values[trial] !== null && x.at[trial] !== null && y.at[trial] !== null);
  const image = picture(x, y, known);
  const place = (parameter, trial) => parameter.at[trial] + (parameter.range === "choice" ? jitter(trial) : 0);
  const dot = trial => ({
    trial, value: [place(x, trial), place(y, trial)],
    itemStyle: { color: lineOf(trial).color, opacity: lineOf(trial).opacity, borderColor: palette.card, borderWidth: 1 },
  });
  const drawn = ({ coordSys }) => {
    const { x: left, y: top, width, height } = coordSys;
    return { type: "image", silent: true, style: { image, x: left, y: top, width, height } };
  };
  return {
    grid: { left: 90, right: 24, top: 12, bottom: 46 },
    xAxis: parameterAxis(x),
    yAxis: { ...parameterAxis(y), nameGap: 70 },
    series: [
      { type: "custom", silent: true, renderItem: drawn, data: [[0, 0]], encode: { x: [], y: [] }, clip: true, z: 1 },
      {
        type: "scatter", progressive: 0, symbolSize: trialCount > 200 ? 5 : 9, data: known.map(dot),
        tooltip: { formatter: at => trialInWords(at.data.trial) },
      },
    ],
  };
}

// A choice of one of the parameters, those that matter most first.
function parameterChoice(label, at, choose) {
  const frame = choice(label, {}, "", value => choose(Number(value)));
  frame.lastChild.append(...byImportance.map(one => new Option(parameters[one].name, one, one === at, one === at)));
  return frame;
}

function showContour() {
  if (upwards === undefined || ranked.length < CONTOUR_TRIALS_MIN) return;
  const { frame, controls } = section("Contour plot",
    `One point per trial. The shading is the mean rank of nearby trials by ${objective.metric}, paler where there are few.`, { isHalf: true });
  const redrawn = (name, choose) => at => {
    choose(at);
    chosen.set(name, parameters[at].name);
    chart.draw();
  };
  controls.append(
    parameterChoice("X axis ", across, redrawn("across", at => { across = at; })),
    parameterChoice("Y axis ", upwards, redrawn("upwards", at => { upwards = at; })));
  ramp(controls);
  const chart = figure(frame, 340, contour);
}
