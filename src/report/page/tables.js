// The trials table, and key-value lists. All text is set as text: what users named can be anything.

// Each row is a label, a text and optionally a tooltip.
function pairs(list, rows) {
  for (const [label, text, title] of rows) {
    list.append(element("dt", "", label), Object.assign(element("dd", "", text), title && { title }));
  }
}

// How a trial ended, and why if it failed.
function endInWords(trial) {
  const why = trials.failures[trial];
  return stateOf(trial) + (why === undefined ? "" : ": " + why) + (trials.excluded.includes(trial) ? ", excluded" : "");
}

// More attributes are offered under "Columns".
const ATTRIBUTES_SHOWN = 4;

function attributeColumn([name, values], at) {
  const text = value => (typeof value === "string" ? value : typeof value === "number" && !Number.isInteger(value) ? number(value) : JSON.stringify(value));
  const areNumbers = Object.values(values).every(value => typeof value === "number");
  return {
    head: `attribute.${name}`,
    text: trial => (trial in values ? text(values[trial]) : "–"),
    key: trial => (trial in values ? (areNumbers ? values[trial] : text(values[trial])) : null),
    isExtra: at >= ATTRIBUTES_SHOWN,
  };
}

// Head, text and what to sort by, of each column; whether its cells are buttons that mark, and whether the ranking
// has it only if somebody asks for it.
function columns() {
  const plain = (head, at) => ({ head, text: trial => number(at(trial)), key: at });
  const front = new Set(content.front);
  const metrics = Object.keys(trials.curves).filter(name => !goals.some(({ metric }) => metric === name));
  return [
    plain("rank", trial => ranks[trial] + 1),
    { ...plain("trial", trial => trial), marks: true },
    ...goals.map(({ metric }) => plain(metric, trial => valueAtBest(trial, metric))),
    ...(content.others.length ? [{ head: "Pareto front", id: "front", text: trial => (front.has(trial) ? "yes" : "no"), key: trial => Number(!front.has(trial)) }] : []),
    plain("best epoch", trial => trials.best_epoch[trial]),
    plain("epochs", trial => born(trial) + trials.epochs[trial]),
    { head: "state", id: "end", text: endInWords, key: trial => trials.ends[trial], values: STATES },
    ...(trials.revisions ? [{ head: "revision", text: trial => trials.revisions[trial], key: trial => parseInt(trials.revisions[trial]) }] : []),
    ...parameters.map(parameter => ({
      head: parameter.name,
      text: trial => valueOf(parameter, trial),
      key: trial => parameter.at[trial],
      values: parameter.values,
    })),
    ...metrics.map(metric => ({ ...plain(metric, trial => valueAtBest(trial, metric)), isExtra: true })),
    ...Object.entries(trials.attributes).map(attributeColumn),
    ...(Object.keys(content.notes).length ? [{ head: "note", text: trial => content.notes[trial] ?? "", key: trial => content.notes[trial] ?? null }] : []),
  ];
}

// The address names the columns that are not as they are at first.
const changedColumns = () => new Set(chosen.get("columns").split(" ").filter(Boolean));
const nameOfColumn = ({ id, head }) => id ?? head.replaceAll(" ", "_");
const isShown = column => changedColumns().has(nameOfColumn(column)) === Boolean(column.isExtra);

function columnChoice(column, draw) {
  const label = document.createElement("label");
  const box = document.createElement("input");
  box.type = "checkbox";
  box.checked = isShown(column);
  box.addEventListener("change", () => {
    const changed = changedColumns();
    if (!changed.delete(nameOfColumn(column))) changed.add(nameOfColumn(column));
    chosen.set("columns", [...changed].join(" "));
    draw();
  });
  label.append(box, " " + column.head);
  return label;
}

// So many rows are made at a time: the rest when somebody scrolls there.
const ROWS_AT_ONCE = 50;

// The trials that the ranking shows, in its order, and how many of them have a row.
let listed = objective.ranking;
let rowCount = 0;

function showRanking() {
  const all = columns();
  const table = document.createElement("table");
  const body = table.createTBody();
  const head = table.createTHead().insertRow();
  const place = document.getElementById("ranking");
  all.forEach((column, at) => {
    const cell = document.createElement("th");
    const button = document.createElement("button");
    cell.scope = "col";
    button.textContent = column.head;
    button.addEventListener("click", () => {
      const turned = cell.getAttribute("aria-sort") === "ascending";
      chosen.set("sort", turned ? `-${at}` : String(at));
      list();
    });
    cell.append(button);
    head.append(cell);
  });
  const list = () => {
    const sort = chosen.get("sort") || "0";
    const by = all[Math.abs(sort)] ? Math.abs(sort) : 0;
    all.forEach((column, at) => {
      column.isShown = isShown(column);
      head.cells[at].removeAttribute("aria-sort");
      head.cells[at].hidden = !column.isShown;
    });
    head.cells[by].setAttribute("aria-sort", sort.startsWith("-") ? "descending" : "ascending");
    listed = sorted(objective.ranking.filter(filterOf(all)), all[by].key, sort.startsWith("-"));
    document.getElementById("listed").textContent = `${listed.length} of ${trialCount} trials`;
    body.replaceChildren();
    rowCount = 0;
    more(body, all);
  };
  place.onscroll = () => {
    if (place.scrollTop + 2 * place.clientHeight > place.scrollHeight) more(body, all);
  };
  const filter = document.getElementById("filter");
  filter.value = chosen.get("filter");
  filter.oninput = () => {
    chosen.set("filter", filter.value);
    list();
  };
  const choices = document.getElementById("columns");
  choices.replaceChildren(choices.firstElementChild, ...all.map(column => columnChoice(column, list)));
  place.append(table);
  list();
  while (rowCount < Math.min(rowsSeen, listed.length)) more(body, all);
}

function more(body, all) {
  const next = listed.slice(rowCount, rowCount + ROWS_AT_ONCE);
  body.append(...next.map(trial => rankingRow(trial, all)));
  rowCount += next.length;
  rowsSeen = Math.max(rowsSeen, rowCount);
}

// What does not have a value comes last, whatever the order.
function sorted(list, key, descending) {
  const compare = (a, b) => (typeof a === "string" ? a.localeCompare(b) : a - b);
  return [...list].sort((one, other) => {
    const [a, b] = [key(one), key(other)];
    if (a === null || b === null) return (a === null) - (b === null);
    return descending ? compare(b, a) : compare(a, b);
  });
}

// All words must stand in a row; `accuracy>0.9` compares a column.
function filterOf(all) {
  const typed = chosen.get("filter").toLowerCase().replace(/\s*(<=|>=|=|<|>)\s*/g, "$1");
  const problem = document.getElementById("filter-problem");
  problem.textContent = "";
  const named = name => all.find(one => nameOfColumn(one).toLowerCase() === name)
    ?? all.find(one => one.head.replaceAll(" ", "_").toLowerCase() === name);
  const tests = typed.split(/\s+/).filter(Boolean).map(word => {
    const [, name, sign, given] = word.match(/^(.+?)(<=|>=|=|<|>)(.+)$/) || [];
    const column = named(name) ?? named(`attribute.${name}`);
    const value = column?.values === STATES && given === "pruned" ? "stopped" : given;
    const isActivity = column?.values === STATES && ["running", "paused", "waiting"].includes(value);
    const canOccur = one => isActivity || one.toLowerCase().split(" ")[0] === value || Number(one) === Number(value);
    if (name && !column) problem.textContent = `There is no column ${name}.`;
    else if (sign === "=" && column.values?.some(canOccur) === false) problem.textContent = `${name} is one of ${column.values.join(", ")}.`;
    if (!column) return trial => trials.ends[trial] === word || all.some(one => one.isShown && one.text(trial).toLowerCase().includes(word));
    const found = trial => Number(column.text(trial));
    const limit = Number(value);
    // The key too: `end=failed` whatever the error.
    if (Number.isNaN(limit)) return trial => [column.text(trial), column.key(trial)].some(it => String(it).toLowerCase() === value);
    return {
      "<": trial => found(trial) < limit, ">": trial => found(trial) > limit, "=": trial => found(trial) === limit,
      "<=": trial => found(trial) <= limit, ">=": trial => found(trial) >= limit,
    }[sign];
  });
  return trial => tests.every(test => test(trial));
}

function rankingRow(trial, all) {
  const row = document.createElement("tr");
  row.dataset.trial = trial;
  for (const column of all.filter(({ isShown }) => isShown)) {
    const cell = row.insertCell();
    if (column.marks) cell.append(markButton(trial), pageLink(trial));
    else cell.textContent = cell.title = column.text(trial);
  }
  row.classList.toggle("failed", trials.failures[trial] !== undefined);
  row.classList.toggle("marked", marked.has(trial));
  if (marked.has(trial)) row.style.color = markColour(trial);
  row.addEventListener("click", event => mark(trial, event));
  return row;
}

function pageLink(trial) {
  const link = Object.assign(trialLink(trial, ""), { className: "open", ariaLabel: `open trial ${trial}` });
  link.addEventListener("click", event => event.stopPropagation());
  return link;
}

// For those without a mouse; its click is the row's.
function markButton(trial) {
  const button = document.createElement("button");
  button.textContent = trial;
  button.setAttribute("aria-label", `select trial ${trial}`);
  button.setAttribute("aria-pressed", marked.has(trial));
  return button;
}

function showMarks() {
  for (const row of document.querySelectorAll("#ranking tbody tr")) {
    const isMarked = marked.has(Number(row.dataset.trial));
    row.classList.toggle("marked", isMarked);
    row.style.color = isMarked ? markColour(Number(row.dataset.trial)) : "";
    row.querySelector("button")?.setAttribute("aria-pressed", isMarked);
  }
  document.getElementById("marked").value = marked.size === 1 ? [...marked][0] : "";
  showCompared();
  root.dispatchEvent(new CustomEvent("marked", { detail: [...marked] }));
}
