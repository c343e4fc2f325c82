// The first screen: progress, failures and the best trial. User text is always set as text, never as HTML.

// The most frequent errors are listed; the trials table has all of them.
const ERRORS_MAX = 2;

function counted(count, noun) {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

function headlineValue(value, caption) {
  return element("p", "value", value, " ", element("small", "", caption));
}

function showHead() {
  const aims = goals.map(({ metric, maximize }) => `${maximize ? "maximise" : "minimise"} ${metric}`);
  const headline = [aims.join(", "), `model ${facts.get("model")}`, `sampler ${facts.get("sampler")}`];
  document.getElementById("headline").textContent = headline.join(" · ");
  document.getElementById("footer").textContent = `wallaby ${content.wallaby}; plots by Apache ECharts ${echarts.version}`;
  // The dashboard sets these itself: it also knows the run's name, and whether a process is running it.
  if (content.live) return;
  document.title = content.name + " – wallaby";
  document.getElementById("name").textContent = content.name;
  document.getElementById("state").textContent = facts.get("state");
}

function showProgress() {
  const total = Math.max(content.trials_max, trialCount);
  const countOf = state => trials.ends.filter(end => end === state).length;
  const [bar, legend] = [element("div", "bar"), element("p", "legend")];
  for (const state of STATES) {
    const count = countOf(state);
    if (count === 0) continue;
    const part = element("i", "is-" + state);
    part.style.width = `${100 * count / total}%`;
    bar.append(part);
    legend.append(element("span", "", element("i", "is-" + state), `${count} ${state}`), " ");
  }
  const finished = headlineValue(`${trialCount - countOf("unfinished")} of ${total}`, "trials finished");
  document.querySelector("#progress div").replaceChildren(finished, bar, legend);
  const outlook = element("p", "note", content.live?.outlook || facts.get("state"));
  document.querySelector("#elapsed div").replaceChildren(headlineValue(facts.get("running time"), ""), outlook);
}

function showFailures() {
  const errors = Object.values(trials.failures);
  const counts = new Map();
  for (const error of errors) counts.set(error, (counts.get(error) ?? 0) + 1);
  const lines = [...counts].sort((a, b) => b[1] - a[1]).slice(0, ERRORS_MAX).map(([error, count]) =>
    Object.assign(element("p", "error", `${count} × ${error}`), { title: error }));
  const count = headlineValue(String(errors.length), errors.length === 1 ? "failed trial" : "failed trials");
  if (errors.length) count.append(" ", showFailedButton(counts.size > ERRORS_MAX ? `Show all ${counts.size} errors` : "Show"));
  else if (units.failed.length) lines.push(element("p", "note", `${counted(units.failed.length, "failed attempt")}; see the timeline`));
  document.getElementById("failures").classList.toggle("has-failures", errors.length > 0);
  document.querySelector("#failures div").replaceChildren(count, ...lines);
}

function showFailedButton(text) {
  const button = element("button", "link", text);
  button.addEventListener("click", () => {
    const filter = document.getElementById("filter");
    filter.value = "end=failed";
    filter.oninput();
    chooseTab("trials");
    filter.focus();
    document.getElementById("details").scrollIntoView();
  });
  return button;
}

// Four significant digits of a sampled float. Integers and categorical values stay as they are.
function roundedParameter(parameter, text) {
  const value = Number(text);
  return parameter.range === "choice" || Number.isInteger(value) ? text : withDigits(value, 4);
}

function showBest() {
  const place = document.getElementById("best");
  const exact = document.getElementById("exact");
  const { best } = objective;
  exact.parentElement.hidden = !best;
  exact.checked = chosen.get("exact") === "yes";
  exact.onchange = () => {
    chosen.set("exact", exact.checked ? "yes" : "");
    showBest();
  };
  if (!best) return place.replaceChildren(element("p", "note", "So far, no trial has a result."));
  const others = goals.filter(({ metric }) => metric !== objective.metric).map(({ metric }) => `${metric} ${number(best.metrics[metric])}`);
  const where = [`trial ${best.trial}`, `epoch ${best.epoch}${best.epoch <= content.epochs ? ` of ${content.epochs}` : ""}`, ...others].join(" · ");
  const list = element("dl", "scroll");
  pairs(list, parameters.filter(({ name }) => Object.hasOwn(best.config, name)).map(parameter => {
    const text = best.config[parameter.name];
    return [parameter.name, exact.checked ? text : roundedParameter(parameter, text), text];
  }));
  place.replaceChildren(headlineValue(number(best.value), objective.metric), element("p", "note", where), list);
  if (trials.mixed_revisions) place.append(element("p", "note", `Note: ${trials.mixed_revisions}.`));
  if (facts.has("best trial") && objective.metric === content.metric) {
    place.append(element("p", "note", `Note: ${facts.get("best trial")}.`));
  }
  if (content.selection && objective.metric === content.metric) {
    place.append(element("p", "note", `An optimistic selection score: ${content.selection}. Set data.test for an unbiased one.`));
  }
}

// Selects the objective that the plots, the ranks and the best trial refer to.
function objectiveChoice() {
  const label = goalChoice("Objective ", objectiveAt, at => {
    const [place, top] = [label.closest("[id]"), scrollY];
    chosen.set("objective", at === 0 ? "" : goals[at].metric);
    // These two referred to the previous objective.
    chosen.set("metric", "");
    chosen.set(`axis${parameters.length}`, "");
    show(content);
    scrollTo(scrollX, top);
    place.querySelector("select").focus({ preventScroll: true });
  });
  label.className = "objective";
  return label;
}

// deno-lint-ignore no-unused-vars -- main.js calls it
function showOverview() {
  showHead();
  showProgress();
  showFailures();
  showBest();
  if (goals.length > 1) document.getElementById("objective").append(objectiveChoice());
}
