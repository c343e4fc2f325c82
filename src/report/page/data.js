// What the run says, decoded: differences summed up, columns by trial. Nothing here draws.
clear();

const { trials, parameters } = content;
const trialCount = trials.ends.length;
const facts = new Map(content.facts);

const goals = [{ metric: content.metric, maximize: content.maximize }, ...content.others];

// The objective that the plots, the ranks and the best trial refer to.
const objectiveAt = Math.max(0, goals.findIndex(({ metric }) => metric === chosen.get("objective")));
const ofFirstObjective = Object.fromEntries(
  ["best", "importance", "importance_errors", "no_importance"].map(name => [name, content[name]]));
const objective = {
  ...goals[objectiveAt],
  ...[{ ranking: trials.ranking, ...ofFirstObjective }, ...content.other_results][objectiveAt],
  values: trials.ends.map((_, trial) => valueAtBest(trial, goals[objectiveAt].metric)),
};
const ranks = new Array(trialCount);
objective.ranking.forEach((trial, rank) => { ranks[trial] = rank; });

let units, start, term, attempt;
readUnits(content.units);
const ranked = objective.ranking.filter(trial => objective.values[trial] !== null);

// Each value's quantile, from 0 for the best to 1. The ranking differs: it puts all completed trials first.
const quantiles = new Map();
ranked.map(trial => objective.values[trial]).sort((a, b) => (objective.maximize ? b - a : a - b)).forEach((value, at, all) => {
  if (!quantiles.has(value)) quantiles.set(value, at && value === all.at(-1) ? 1 : at / Math.max(1, all.length - 1));
});
const quantileOf = trial => quantiles.get(objective.values[trial]) ?? 1;

// The trials whose values can be compared with the winner's: the final ones, if there are any.
const provisional = new Set(trials.provisional);
const comparable = ranked.every(trial => provisional.has(trial)) ? ranked : ranked.filter(trial => !provisional.has(trial));

// How a trial has ended, as trials.csv names it.
const STATES = ["completed", "stopped", "out_of_budget", "cancelled", "failed", "unfinished"];

// Its state for people. A paused trial waits for the pruner's decision, and a waiting one for a slot.
const [running, paused] = [new Set(content.live?.running), new Set(content.paused)];
const STATE_NAMES = { stopped: content.stopped_name, out_of_budget: "cut off" };
function stateOf(trial) {
  const end = trials.ends[trial];
  if (end !== "unfinished") return STATE_NAMES[end] ?? end;
  return running.has(trial) ? "running" : paused.has(trial) ? "paused" : "waiting";
}

// The trial whose own page is shown, if any.
const pageTrial = /^\d+$/.test(chosen.get("trial")) && chosen.get("trial") < trialCount ? Number(chosen.get("trial")) : null;
root.dataset.page = pageTrial === null ? "study" : "trial";
document.getElementById("trial").hidden = pageTrial === null;
// The page of a trial that does not exist yet selects none.
if (chosen.get("trial")) chosen.all.set("trials", pageTrial ?? "");
Object.assign(document.getElementById("no-trial"), {
  hidden: pageTrial !== null || !chosen.get("trial"),
  textContent: `This study has no trial ${chosen.get("trial")}.`,
});

function trialLink(trial, text = `trial ${trial}`) {
  return Object.assign(element("a", "", text), { href: `#trial=${trial}` });
}

// A command or function has no partitions.
const hasPartitions = facts.has("partitions");

// The trials that are marked in every figure.
const marked = new Set(chosen.get("trials").split(" ").filter(Boolean).map(Number).filter(trial => trial in trials.ends));

const lastMoment = Math.max(1, content.last);
const clock = clockFor(lastMoment);

// A metric of a trial at its best epoch.
function valueAtBest(trial, metric) {
  return (metric === content.metric ? trials.objective : trials.at_best[metric] || [])[trial] ?? null;
}

function readUnits(told) {
  units = content.units = told;
  [start, term, attempt] = [units.start, units.term, units.attempt].map(summed);
}

// Of very many trials and units a served page has only what its figures can show. This asks for what is looked at now;
// false if nothing is missing, or the page was drawn anew meanwhile.
let timesAsked = 0;
async function fill(view) {
  const isWhole = units.trial.length === units.count && [...marked].every(trial => trials.validated[trial]);
  if (!content.live || isWhole) return false;
  const turn = ++timesAsked;
  const more = await content.live.figures(view, [...marked]);
  if (turn !== timesAsked || drawing.signal !== mine) return false;
  readUnits(more.units);
  Object.assign(trials.validated, more.trials.validated);
  for (const [name, curves] of Object.entries(more.trials.curves)) Object.assign(trials.curves[name] ??= {}, curves);
  if (trials.reports && more.trials.reports) {
    const { places, curves } = more.trials.reports;
    Object.assign(trials.reports.places, places);
    for (const [name, added] of Object.entries(curves)) Object.assign(trials.reports.curves[name] ??= {}, added);
  }
  return true;
}

function summed(differences) {
  let sum = 0;
  return Float64Array.from(differences, step => (sum += step));
}

// What training is measured in, and where an epoch ends on that axis.
const [axisName, axisInterval] = content.axis || ["epoch", 1];

function axisMark(epoch) {
  return Number((epoch * axisInterval).toPrecision(14));
}

// The epoch after which a trial's own history begins.
function born(trial) {
  return trials.from[trial] ? trials.from[trial][1] : 0;
}

// The unit of time in which a span reads best, and its milliseconds.
function clockFor(millis) {
  if (millis < 3e3) return { unit: "ms", millis: 1 };
  if (millis < 3 * 6e4) return { unit: "s", millis: 1e3 };
  if (millis < 3 * 36e5) return { unit: "min", millis: 6e4 };
  return { unit: "h", millis: 36e5 };
}

function number(value) {
  return withDigits(value, 5);
}

function withDigits(value, digits) {
  if (value === null || value === undefined) return "–";
  const size = Math.abs(value);
  if (size !== 0 && (size < 1e-3 || size >= 1e6)) return Number(value.toPrecision(3)).toExponential().replace("e+", "e");
  return String(Number(value.toPrecision(digits)));
}

// The value of a trial on a parameter's axis, in words.
function valueOf(parameter, trial) {
  const at = parameter.at[trial];
  if (at === null) return "–";
  return parameter.range === "choice" ? parameter.values[at] : Number.isInteger(at) ? String(at) : number(at);
}

// A few values can hide all others: those axes are logarithmic where they can be.
function wantsLog(values) {
  const sorted = values.filter(value => value !== null).sort((a, b) => a - b);
  if (sorted.length < 3 || sorted[0] <= 0) return false;
  const middle = sorted[sorted.length >> 1];
  return sorted[sorted.length - 1] > 30 * middle || middle > 30 * sorted[0];
}

// The axis for a metric's values. Up to a fifth of them, if they are far worse than the others, are drawn at its worst end.
// `chosenScale` is "linear" or "log" to show all values where they are.
function scaleFor(values, maximize, chosenScale = "") {
  const sign = maximize ? -1 : 1;
  const known = values.filter(value => value !== null).sort((a, b) => sign * (a - b));
  const [best, usual] = [known[0], known[Math.floor(0.8 * (known.length - 1))]];
  const isLog = wantsLog(known.filter(value => sign * value <= sign * usual)) && known.at(-1) > 0;
  const scaled = isLog ? Math.log : value => value;
  const isFar = value => sign * (scaled(value) - scaled(usual)) > (isLog ? 1.5 : 10) * Math.abs(scaled(usual) - scaled(best));
  const kept = chosenScale || known.length < 8 || best === usual ? known : known.filter(value => !isFar(value));
  const log = chosenScale ? chosenScale === "log" : wantsLog(kept);
  const [type, worst] = [log ? "log" : "value", kept.at(-1)];
  if (kept.length === known.length) return { log, axis: { type }, place: value => value, label: number };
  const further = log ? worst * (worst / best) ** 0.12 : worst + 0.12 * (worst - best);
  const edge = sign * Math.min(sign * further, sign * known[kept.length]);
  const label = value => (isNear(value, edge) ? `${maximize ? "≤" : "≥"} ${withDigits(edge, 3)}` : number(value));
  const place = value => (value !== null && sign * value > sign * edge ? edge : value);
  return { log, axis: { type, [maximize ? "min" : "max"]: edge }, place, label, end: maximize ? "showMinLabel" : "showMaxLabel" };
}

function isNear(a, b) {
  return Math.abs(a - b) <= 1e-6 * Math.max(Math.abs(a), Math.abs(b));
}

const objectiveScale = scaleFor(ranked.map(trial => objective.values[trial]), objective.maximize);
