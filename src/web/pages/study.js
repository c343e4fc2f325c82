// A study as it goes on: the figures of the report, drawn anew after each change, and what steers it.

const name = decodeURIComponent(location.pathname.split("/").at(-1));
const here = "/studies/" + encodeURIComponent(name);
const steer = make("div", { className: "steer" });
const details = make("div", {});
let about = null;
let figuresShown = null;
// For which marked trials there are details.
let detailsOf = null;

function button(words, work, isMain) {
  const one = make("button", { type: "button", textContent: words, className: isMain ? "do main" : "do" });
  one.addEventListener("click", () => attempt(one, work));
  return one;
}

// Made once, so that nothing that somebody is typing is lost.
const state = document.getElementById("state");
const why = make("p", { className: "why", hidden: true });
const labels = make("p", {});
const pause = button("Pause", () => ask(here + "/pause", {}));
const resume = button("Resume", () => ask(here + "/resume", {}), true);
const cancel = button("Cancel", async () => {
  if (confirm("Cancel this study? It stops its running trials and keeps its results.")) await ask(here + "/cancel", {});
});
// A plain number is an addition: typing 5 must not lower a budget.
const more = text => (/^\d+$/.test(text) ? "+" + text : text);
const extend = make("form", {},
  make("input", { name: "trials", placeholder: "+16", ariaLabel: "additional trials" }), "trials",
  make("input", { name: "trainings", placeholder: "+20", ariaLabel: "additional trainings" }), "trainings",
  make("input", { name: "epochs", placeholder: "+5", ariaLabel: "additional epochs" }), "epochs",
  make("input", { name: "repeats", placeholder: "+12", ariaLabel: "additional repeats" }), "repeats",
  make("button", { textContent: "Extend" }));
extend.addEventListener("submit", event => {
  event.preventDefault();
  const given = Object.fromEntries([...new FormData(extend)].map(([name, text]) => [name, more(text.trim())]).filter(([, text]) => text));
  attempt(extend.lastChild, async () => {
    await ask(here + "/extend", given);
    extend.reset();
  });
});
const label = make("form", { className: "label" },
  make("input", { name: "tags", placeholder: "Tags, comma-separated", ariaLabel: "tags" }),
  make("input", { name: "note", placeholder: "Note", ariaLabel: "note" }),
  make("button", { textContent: "Save" }));
label.addEventListener("submit", event => {
  event.preventDefault();
  attempt(label.lastChild, () => ask(here + "/label", Object.fromEntries(new FormData(label))));
});
const priority = make("input", { type: "number", min: 1, max: 100, ariaLabel: "priority" });
const priorityLabel = make("label", { title: "Studies share the cluster's slots in proportion to their priority" }, "Priority ", priority);
priority.addEventListener("change", () => attempt(priority, () => ask(`${here}/priority/${priority.value}`, {})));
let isGone = false;
const remove = button("Delete", async () => {
  const isHere = about.priority === null;
  if (!confirm(isHere ? "Delete the run folder and all its results?" : "Delete the study, its results and its data from all nodes?")) return;
  isGone = true;
  await ask(here + "/delete", {}).catch(error => {
    isGone = false;
    throw error;
  });
  location.assign("/");
});
const copy = make("a", { className: "do clone", href: "/new?from=" + encodeURIComponent(name), textContent: "Clone" });
const folder = make("a", { href: `/api/v1${here}/run`, className: "do", download: "", textContent: "Download run folder" });
const retry = button("Retry failed trials", () => ask(here + "/retry", {}));
steer.append(extend, pause, resume, retry, cancel, copy, remove);
const settings = make("section", { id: "settings" },
  make("h2", { textContent: "Settings" }), make("div", { className: "steer" }, label, priorityLabel));
const studyFile = make("pre", {});

// What the figures show, with the units of a stretch of time and all of some trials.
function figuresOf(time, trials) {
  const given = Object.entries({ time, trials: trials.join(",") }).filter(([, text]) => text);
  return ask(`${here}/figures?${new URLSearchParams(given)}`);
}

// The names of the nodes of a cluster by their numbers.
const nodeNames = new Map();

// The names of the lost nodes of its cluster.
async function lostNodes() {
  if (about.priority === null) return [];
  const nodes = await ask("/nodes");
  for (const node of nodes) nodeNames.set(node.id, node.name);
  return nodes.filter(node => node.is_lost).map(node => node.name);
}

// Only its Python process can start or stop the trials of a study of `wallaby.optuna`.
const isAskAndTell = () => about.document.model.function === "study_code.py:objective_in_caller";

function showState() {
  const isRunning = about.state === "running";
  state.textContent = about.state;
  state.className = "state-" + about.state;
  why.textContent = about.why || "";
  why.hidden = !about.why;
  labels.replaceChildren(...about.label.tags.map(tag => make("small", { className: "tag", textContent: tag })), about.label.note);
  const file = JSON.stringify(about.document, null, 2);
  if (studyFile.textContent !== file) studyFile.textContent = file;
  pause.hidden = cancel.hidden = !isRunning;
  retry.hidden = !about.trials_by_end.failed;
  resume.hidden = !["paused", "interrupted"].includes(about.state);
  priorityLabel.hidden = folder.hidden = about.priority === null;
  remove.hidden = about.priority === null ? isRunning : about.state !== "ended";
  extend.hidden = about.state === "ended" && /cancelled/.test(about.why);
  if (isAskAndTell()) for (const control of [extend, pause, resume, retry, cancel, copy]) control.hidden = true;
  offer(priority, about.priority ?? "");
  offer(label.elements.tags, about.label.tags.join(", "));
  offer(label.elements.note, about.label.note);
  offer(note.elements.note, about.label.trials[detailsOf] || "");
}

// Shows a value if it is new: what somebody has typed meanwhile stays.
function offer(input, value) {
  if (input.defaultValue === String(value) || input === document.activeElement) return;
  input.defaultValue = input.value = value;
}

const note = make("form", { className: "steer of-trial" },
  make("input", { name: "note", placeholder: "Trial note", ariaLabel: "trial note" }),
  make("button", { textContent: "Save" }));
note.addEventListener("submit", event => {
  event.preventDefault();
  attempt(note.lastChild, () => ask(here + "/label", { trial: Number(detailsOf), note: note.elements.note.value }));
});

const [bestWeights, lastWeights] = ["best", "last"].map(which => button(`Download ${which} weights`, async () => {
  const answer = await fetch(`/api/v1${here}/trials/${detailsOf}/weights?last=${which === "last"}`);
  if (!answer.ok) throw new Error((await answer.json()).detail);
  const [, file] = answer.headers.get("Content-Disposition").match(/"(.*)"/);
  const content = await answer.blob();
  const isPartial = (await content.slice(8, 64).text()).includes('"wallaby omits"');
  download(file.replace(".", `-${which}${isPartial ? "-without-frozen-weights" : ""}.`), content);
}));

// Shows the controls that apply to the marked trial in its present state.
let updateSteering = () => {};

// The controls that stop, extend and exclude a trial.
function steeringOf(trial) {
  const outcome = make("p", { role: "status" });
  const send = async (path, request) => {
    const { said, remarks } = await ask(here + path, { trial, ...request });
    outcome.textContent = [said, remarks].filter(Boolean).join("; ");
  };
  const epochs = make("input", { placeholder: "+5", ariaLabel: "additional epochs of this trial" });
  const stop = button("Stop trial", () => send("/cancel", {}));
  const longer = [epochs, "epochs", button("Train longer", () => send("/extend", { epochs: more(epochs.value.trim()) || null }))];
  const retry = button("Retry trial", () => ask(here + "/retry", { trials: [trial] }));
  const exclude = button("Exclude from ranking", () => send("/label", { excluded: true }));
  const include = button("Include in ranking", () => send("/label", { excluded: false }));
  const controls = make("p", { className: "steer" });
  let shownFor = null;
  updateSteering = () => {
    const state = figuresShown.trials.excluded.includes(trial) ? "excluded" : figuresShown.trials.ends[trial];
    if (state === shownFor) return;
    shownFor = state;
    const { model, search } = about.document;
    const isPopulation = ["pbt", "pb2"].includes(search?.policy?.name ?? search?.policy);
    const hasExited = state === "completed" && ("command" in model || "function" in model) && !model.resumes && !about.document.data;
    const extension = isPopulation || hasExited ? [] : longer;
    const training = { unfinished: [stop, ...extension], failed: [retry], excluded: [] }[state] ?? extension;
    const isRanked = state !== "unfinished" && figuresShown.trials.objective[trial] !== null;
    controls.replaceChildren(...(isAskAndTell() ? [] : training), ...(state === "excluded" ? [include] : isRanked ? [exclude] : []));
  };
  updateSteering();
  return [controls, outcome];
}

let refreshLog = () => {};

// For a marked trial: what it printed, and the same with other values.
function showDetails() {
  // Only of the best trial the best epoch is stored.
  bestWeights.hidden = chosen.get("trials") !== String(about.best?.trial);
  if (chosen.get("trials") === detailsOf) return;
  detailsOf = chosen.get("trials");
  const trials = detailsOf.split(" ").filter(Boolean);
  refreshLog = () => {};
  if (trials.length !== 1 || !figuresShown) return details.replaceChildren();
  const trial = Number(trials[0]);
  const isOwnPage = root.dataset.page === "trial";
  if (isOwnPage) document.getElementById("trial").append(make("section", {}, details));
  const said = make("pre", { id: "log", hidden: true, ariaLabel: "log" });
  const loadLog = async () => {
    const text = await ask(`${here}/trials/${trial}/log`);
    if (text === said.textContent) return;
    const isAtEnd = said.scrollTop + said.clientHeight >= said.scrollHeight - 4;
    Object.assign(said, { textContent: text, hidden: false });
    if (isAtEnd) said.scrollTop = said.scrollHeight;
  };
  const log = button("Show log", loadLog);
  const isScript = ["command", "function"].some(kind => kind in about.document.model);
  const isProgram = ["command", "function", "class", "worker"].some(kind => kind in about.document.model);
  // A trial that has not started has no log yet.
  const hasStarted = () => about.running_trials.includes(trial) || figuresShown.durations[trial] > 0 || trial in figuresShown.trials.failures;
  refreshLog = () => isProgram && !isAskAndTell() && (isOwnPage || !said.hidden) && hasStarted() && loadLog().catch(() => {});
  refreshLog();
  log.hidden = isOwnPage;
  const form = make("form", { className: "fields" });
  for (const { name, range, values, at } of figuresShown.parameters) {
    const value = at[trial];
    const text = value === null || value === undefined ? "" : String(range === "choice" ? values[value] : value);
    form.append(make("label", { htmlFor: "try-" + name, textContent: name }), make("input", { id: "try-" + name, name, defaultValue: text }));
  }
  const go = make("button", { textContent: "Enqueue trial" });
  const next = make("p", { role: "status" });
  form.append(make("span", {}), go);
  const submit = async clone => {
    const exact = new Map(await configOf(trial));
    const meant = ({ name, value, defaultValue }) =>
      (value === defaultValue && exact.has(name) ? exact.get(name) : typeof exact.get(name) === "string" ? value : valueIn(value));
    const given = [...form.querySelectorAll("input")].filter(({ value, defaultValue }) => value.trim() !== "" && !(clone && value === defaultValue));
    const config = Object.fromEntries(given.map(input => [input.name, meant(input)]));
    const { said, remarks } = await ask(here + "/trials", { config, ...clone });
    next.textContent = [said, remarks].filter(Boolean).join("; ");
  };
  form.addEventListener("submit", event => {
    event.preventDefault();
    attempt(go, () => submit(null));
  });
  const cloneEpochs = make("input", { placeholder: "+5", ariaLabel: "epochs after its weights" });
  const cloning = make("p", { className: "steer" },
    button("Clone now", () => submit({ from: trial })),
    cloneEpochs, "epochs",
    button("Clone with its weights", () => submit({ from: trial, weights: true, epochs: more(cloneEpochs.value.trim()) || null })));
  const code = make("pre", { hidden: true });
  const literals = Object.entries({ Python: inPython, Rust: inRust }).map(([language, written]) =>
    button(`Show as ${language}`, async () => {
      code.textContent = written(await configOf(trial));
      code.hidden = false;
    }));
  note.elements.note.defaultValue = note.elements.note.value = about.label.trials[trial] || "";
  details.replaceChildren(
    note, ...steeringOf(trial),
    make("p", { className: "controls" }, ...(isScript ? [] : [bestWeights, lastWeights]), ...literals), code);
  if (isAskAndTell()) return;
  if (isProgram) details.prepend(make("p", { className: "controls" }, isOwnPage ? make("b", { textContent: "Log" }) : null, log), said);
  details.append(
    ...(isScript ? [filesOf(`${here}/trials/${trial}`)] : []),
    make("details", {}, make("summary", { textContent: "Enqueue a modified copy" }), form, cloning, next));
}

// Names and exact values of a trial: the figures have rounded ones.
async function configOf(trial) {
  const [row] = await ask(`${here}/trials?where=trial=${trial}`);
  const config = Object.entries(row).filter(([name, value]) => name.startsWith("config.") && value !== null);
  return config.map(([name, value]) => [name.slice("config.".length), value]);
}

// The values of a trial as a literal: what a function or a class of Python is given.
function inPython(config) {
  const value = one => (typeof one === "boolean" ? (one ? "True" : "False") : Array.isArray(one) ? `[${one.map(value).join(", ")}]` : JSON.stringify(one));
  return `config = {\n${config.map(([name, one]) => `    ${JSON.stringify(name)}: ${value(one)},\n`).join("")}}`;
}

// The same as what an own model in Rust is given.
function inRust(config) {
  const value = one => (Array.isArray(one) ? `Value::List(vec![${one.map(entry => value(entry) + ".into()").join(", ")}])`
    : Number.isInteger(one) ? `${one}_i64` : JSON.stringify(one));
  const entry = ([name, one]) => `    (${JSON.stringify(name)}.to_owned(), ${value(one)}.into()),\n`;
  return `use wallaby_core::value::{Config, Value};\n\nlet config = Config::from([\n${config.map(entry).join("")}]);`;
}

// A new drawing would take away what somebody is dragging, choosing or reading. It waits until this moment.
let usedUntil = 0;
const USED = 5000;
const drawings = document.querySelector("main");
for (const kind of ["pointerdown", "pointermove", "input"]) {
  drawings.addEventListener(kind, ({ buttons, target }) => {
    if (buttons || target.matches("canvas") || (kind === "input" && target.matches("#marked"))) usedUntil = performance.now() + USED;
  }, true);
}
drawings.addEventListener("click", () => { usedUntil = getSelection().isCollapsed ? 0 : performance.now() + USED; });
const OPEN_MENU = CSS.supports("selector(:open)") ? "select:open" : "select:focus";

let newest = null;
let later = null;

// Draws all anew, and leaves its reader at the same place.
function showNewest() {
  clearTimeout(later);
  if (figuresShown && (performance.now() < usedUntil || drawings.querySelector(OPEN_MENU))) {
    later = setTimeout(showNewest, 100);
    return;
  }
  const scrolling = () => [root, ...drawings.querySelectorAll(".scroll, .wide")];
  const places = scrolling().map(({ scrollLeft, scrollTop }) => ({ left: scrollLeft, top: scrollTop }));
  const focusAgain = noteFocus();
  figuresShown = newest;
  show(newest);
  updateSteering();
  if (about.state !== "running") refreshLog();
  scrolling().forEach((element, at) => element.scrollTo(places[at]));
  focusAgain();
}

// Gives a function that puts the focus on the same control of the next drawing.
function noteFocus() {
  const focused = document.activeElement;
  const part = focused.closest("#failures, #overview-plots, #best, #objective, #ranking, #columns, .plots");
  if (!part) return () => {};
  const alike = () => [...part.querySelectorAll(focused.tagName)].filter(other => other.ariaLabel === focused.ariaLabel);
  const at = alike().indexOf(focused);
  return () => alike()[at]?.focus({ preventScroll: true });
}

document.title = name + " – wallaby";
document.getElementById("name").textContent = name;
document.getElementById("headline").after(labels);
document.querySelector("header").append(steer);
document.querySelector("header").after(why);
document.getElementById("configuration").prepend(settings);
document.getElementById("configuration").append(make("section", {}, make("div", { className: "title" }, make("h2", { textContent: "Study file" }), folder), studyFile));
document.getElementById("columns").before(button("Download CSV", async () => {
  download(name + ".csv", await ask(here + "/table"));
}));
document.querySelector("#compared .wide").after(details);
root.addEventListener("marked", showDetails);
const library = window.echarts ? Promise.resolve()
  : new Promise(done => document.getElementById("library").addEventListener("load", done));
const figuresNow = () => figuresOf(chosen.get("time").match(/^\d+-\d+$/)?.[0], chosen.get("trials").match(/\b\d{1,9}\b/g) ?? []);
// Asked for at once: it takes longest.
let first = figuresNow();
first.catch(() => {});
const renew = follow(here + "/changes", async () => {
  if (isGone) return;
  const now = await ask(here);
  const isSame = JSON.stringify(now) === JSON.stringify(about);
  about = now;
  if (isGone || (isSame && figuresShown)) return;
  showState();
  const asked = first || figuresNow();
  first = null;
  const content = await asked;
  // The figures do without names.
  const [, lost] = await Promise.all([library, lostNodes().catch(() => [])]);
  // The journal cannot know that the process of a running study has died.
  content.facts = content.facts.map(([label, text]) => [label, label === "state" && text === "running" ? about.state : text]);
  content.live = {
    nodeNames,
    lostNodes: about.state === "ended" ? [] : lost,
    running: about.running_trials,
    outlook: about.state === "ended" ? "" : [`${Math.floor(100 * about.done)}% done`, timeLeft(about)].filter(Boolean).join(", "),
    figures: (time, trials) => figuresOf(time.map(Math.round).join("-"), trials),
  };
  newest = content;
  showNewest();
});

// A trial starts and prints without a record, so no change announces that.
const POLL = 3000;
setInterval(() => {
  if (document.hidden || root.dataset.over || about?.state !== "running") return;
  renew();
  refreshLog();
}, POLL);
