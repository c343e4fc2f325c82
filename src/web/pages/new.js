// A study file that is written as one chooses, and checked by what checks study files.

const form = document.getElementById("form");
const file = document.getElementById("file");
const target = document.getElementById("target");
const families = ["linear", "mlp", "trees", "cnn", "resnet", "recurrent", "transformer"];
let isOwn = false;

document.title = "New study – wallaby";
document.getElementById("families").append(...families.map(name =>
  make("label", {}, make("input", { type: "checkbox", name: "family", value: name, checked: name === "mlp" }), " " + name)));

// A text or a number as TOML has it.
const written = value => JSON.stringify(value);

// In a cluster each study has a name of its own.
let taken = new Set();
function freeName(name) {
  while (taken.has(name)) name = name.replace(/(-\d+)?$/, last => "-" + (Number(last.slice(1) || 1) + 1));
  return name;
}

// The parameters of the chosen models, as `wallaby models` writes them: `1e-4 to 0.03, log`, `relu | gelu` or a value.
let models = [];
const space = document.getElementById("space");

function showSpace() {
  const chosen = new FormData(form).getAll("family");
  const parameters = models.filter(({ family }) => chosen.includes(family)).flatMap(model => model.parameters);
  const kept = new Map([...space.querySelectorAll("input")].map(input => [input.id, input.value]));
  const byName = new Map(parameters.map(one => [one.name, one]));
  space.replaceChildren(...[...byName.values()].flatMap(({ name, searched, default: usual, meaning }) => {
    const id = "space-" + name;
    const input = make("input", { id, size: 44, defaultValue: searched, placeholder: usual, title: meaning });
    if (kept.has(id)) input.value = kept.get(id);
    return [make("label", { htmlFor: id, textContent: name, title: meaning }), input];
  }));
}

// What the study file says of them: nothing if all is as it was.
function searched() {
  const inputs = [...space.querySelectorAll("input")];
  const [ranges, fixed] = [[], []];
  if (inputs.every(input => input.value === input.defaultValue)) return { ranges, fixed };
  for (const { id, value } of inputs) {
    const name = id.slice("space-".length);
    const [, low, high, log, step] = value.trim().match(/^(\S+) to ([^\s,]+)(, log)?(?: by (\S+))?$/) || [];
    if (low) ranges.push(`${name} = { low = ${low}, high = ${high}${log ? ', scale = "log"' : ""}${step ? ", step = " + step : ""} }`);
    else if (value.includes("|")) ranges.push(`${name} = [${value.split("|").map(one => written(valueIn(one.trim()))).join(", ")}]`);
    else if (value.trim()) fixed.push(`${name} = ${written(valueIn(value.trim()))}`);
  }
  return { ranges, fixed };
}

function write() {
  if (isOwn) return;
  const given = new FormData(form);
  const path = form.elements.path.value.trim();
  const stem = path.split("/").filter(Boolean).at(-1) || "study";
  const usual = stem.replace(/\..*$/, "").replace(/[^A-Za-z0-9_-]+/g, "-") || "study";
  form.elements.name.placeholder = freeName(usual);
  const name = form.elements.name.value.trim() || freeName(usual);
  const chosen = given.getAll("family");
  const lines = ["[study]", `name = ${written(name)}`, "", "[data]", `path = ${written(path)}`];
  if (target.value) lines.push(`target = ${written(target.value)}`);
  if (chosen.length) lines.push("", "[model]", `family = ${chosen.length === 1 ? written(chosen[0]) : written(chosen)}`);
  const { ranges, fixed } = searched();
  lines.push(...fixed);
  if (given.get("policy")) lines.push("", "[search]", `policy = ${written(given.get("policy"))}`);
  if (ranges.length) lines.push("", "[search.space]", ...ranges);
  lines.push("", "[budget]", `trials = ${given.get("trials") || 20}`, `epochs = ${given.get("epochs") || 10}`, "");
  file.value = lines.join("\n");
}

function showData({ source, columns, first, task, why, rows, search }) {
  const [training, validation] = rows || [0, 0];
  document.getElementById("understood").textContent = [source, task && `${task}: ${why}`,
    rows && (validation ? `${training} training rows, ${validation} validation rows` : `${training} cross-validated rows`), search].filter(Boolean).join(" · ");
  document.getElementById("columns").hidden = columns.length === 0;
  const place = Object.entries({ "": "column", holds: "values", missing: "missing", becomes: "encoding" }).map(([key, head]) => (
    { head, key: column => (key ? column[key] : columns.indexOf(column)), cell: column => String(column[key || "name"] || "") }));
  const values = column => first.map(row => row[columns.indexOf(column)]).join(", ");
  place.push({ head: "first rows", key: values, cell: values });
  table(document.getElementById("columns"), place, [0, false])(columns);
}

// The study that this one was copied from, and its data: a node has that, and not the file that it came from.
const from = new URLSearchParams(location.search).get("from");
let copied = null;

function asked() {
  const isCopied = () => {
    try {
      return JSON.stringify(JSON.parse(file.value).data) === copied;
    } catch {
      return true;
    }
  };
  return { file: file.value, ...(copied && isCopied() && { data_of: from.replace(/^cluster:/, "") }) };
}

async function check() {
  const answer = await ask("/check", asked());
  showData(answer);
  return answer;
}

// The form says nothing of a file that somebody has written.
function own() {
  isOwn = true;
  form.inert = true;
  document.getElementById("again").hidden = false;
}

// The columns first, then what is to be learnt.
async function look() {
  target.replaceChildren();
  const path = form.elements.path.value.trim();
  if (!path) return;
  const answer = await ask("/check", { file: `[data]\npath = ${written(path)}\ntarget = -1\n` })
    .catch(() => ask("/check", { file: `[data]\npath = ${written(path)}\n` }));
  const names = answer.columns.map(column => column.name);
  const isTable = answer.target !== null && names.includes(answer.target);
  target.replaceChildren(new Option(isTable ? "choose a column" : answer.target || "", ""),
    ...(isTable ? names.map(name => new Option(name, name)) : []));
  write();
  showData(answer);
}

if (isNode) {
  // A node reads no other files for its users.
  form.elements.path.readOnly = true;
  form.elements.path.placeholder = "choose a file";
}
form.addEventListener("submit", event => event.preventDefault());
form.addEventListener("input", event => {
  if (event.target.name === "family") showSpace();
  write();
});
form.elements.path.addEventListener("change", () => attempt(form.elements.path, look));
target.addEventListener("change", () => attempt(target, check));
file.addEventListener("input", () => {
  own();
  history.replaceState(null, "", "#" + new URLSearchParams({ file: file.value }));
});
document.getElementById("upload").addEventListener("change", event => attempt(event.target, async () => {
  const [chosen] = event.target.files;
  if (!chosen) return;
  const answer = await fetch("/api/v1/files/" + encodeURIComponent(chosen.name), { method: "POST", body: chosen });
  const said = await answer.json();
  if (!answer.ok) throw new Error(said.detail);
  form.elements.path.value = said.path;
  await look();
}));
const [checkButton, beginButton] = ["check", "begin"].map(id => document.getElementById(id));
const fine = document.getElementById("fine");
checkButton.addEventListener("click", () => attempt(checkButton, async () => {
  fine.textContent = "";
  await check();
  fine.textContent = "The study file is valid.";
}));
beginButton.addEventListener("click", () => attempt(beginButton, async () => {
  const { study } = await ask("/studies", asked());
  location.assign("/studies/" + encodeURIComponent(study));
}));

async function begin() {
  models = await ask("/models");
  showSpace();
  if (document.documentElement.dataset.cluster === "yes") {
    const studies = await ask("/studies?all=true");
    taken = new Set(studies.filter(study => study.cluster).map(study => study.study));
  }
  // What somebody has written goes along when the page goes on with another node.
  const written = new URLSearchParams(location.hash.slice(1)).get("file");
  if (written) {
    file.value = written;
    own();
  } else if (from) await copy();
  else write();
}

async function copy() {
  const { document } = await ask("/studies/" + encodeURIComponent(from));
  if (isNode) copied = JSON.stringify(document.data);
  document.study.name = freeName(document.study.name);
  file.value = JSON.stringify(document, null, 2);
  own();
}

attempt(checkButton, begin);
// So that the page goes on with another node if its own one is gone.
if (isNode) follow("/changes", async () => {});
