// The configuration tab: how the study is set up, and the rest of the best trial.

// The labels of `facts` are part of the released JSON, so the page renames them here.
const FACT_LABELS = {
  "units": "work units",
  "running time": "elapsed time",
  "epochs of a trial": "epochs per trial",
  "searched": "search space",
  "policy": "policy (pruner)",
  "order": "partition order",
};

function rangeText({ range, values, low, high, log }) {
  return range === "choice" ? values.join(" | ") : `${low} to ${high}${log ? ", log scale" : ""}`;
}

// deno-lint-ignore no-unused-vars -- main.js calls it
function showConfiguration() {
  // The overview has the trial counts.
  const isShown = label => label !== "trials";
  const { config = {}, metrics = {} } = objective.best ?? {};
  const searched = new Set(parameters.map(({ name }) => name));
  const lists = {
    "facts": [...facts].filter(([label]) => isShown(label)).map(([label, text]) => [FACT_LABELS[label] ?? label, text]),
    "search-space": parameters.map(parameter => [parameter.name, rangeText(parameter)]),
    "fixed": Object.entries(config).filter(([name]) => !searched.has(name)),
    "metrics": Object.entries(metrics).map(([name, value]) => [name, number(value)]),
  };
  for (const [id, rows] of Object.entries(lists)) {
    const list = document.getElementById(id);
    pairs(list, rows);
    list.parentElement.hidden = rows.length === 0;
  }
}
