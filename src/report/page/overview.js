// The first screen: progress, failures and the best trial. User text is always set as text, never as HTML.

// The most frequent errors are listed; the trials table has all of them.
const ERRORS_MAX = 2;
const RUNNING_MAX = 8;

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
  const states = trials.ends.map((_, trial) => stateOf(trial));
  const [bar, legend] = [element("div", "bar"), element("p", "legend")];
  for (const key of [...STATES.slice(0, -1), "running", "paused", "waiting"]) {
    const state = STATE_NAMES[key] ?? key;
    const count = states.filter(other => other === state).length;
    if (count === 0) continue;
    const part = element("i", "is-" + key);
    part.style.width = `${100 * count / total}%`;
    bar.append(part);
    legend.append(element("span", "", element("i", "is-" + key), `${count} ${state}`), " ");
  }
  const finished = headlineValue(`${trials.ends.filter(end => end !== "unfinished").length} of ${total}`, "trials finished");
  const links = [...running].slice(0, RUNNING_MAX).flatMap(trial => [" ", trialLink(trial)]);
  const now = links.length ? [element("p", "note", "Running now:", ...links, running.size > RUNNING_MAX ? " …" : "")] : [];
  document.querySelector("#progress div").replaceChildren(finished, bar, legend, ...now);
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
  const lost = content.live?.lostNodes ?? [];
  if (lost.length) lines.unshift(element("p", "error", `Lost: node ${lost.join(", ")}. Other nodes repeat its work.`));
  else if (!errors.length && units.failed.length) lines.push(element("p", "note", `${counted(units.failed.length, "failed attempt")}; see the timeline`));
  document.getElementById("failures").classList.toggle("has-failures", errors.length + lost.length > 0);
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
  const where = ["", `epoch ${best.epoch}${best.epoch <= content.epochs ? ` of ${content.epochs}` : ""}`, ...others].join(" · ");
  const list = element("dl", "scroll");
  pairs(list, parameters.filter(({ name }) => Object.hasOwn(best.config, name)).map(parameter => {
    const text = best.config[parameter.name];
    return [parameter.name, exact.checked ? text : roundedParameter(parameter, text), text];
  }));
  const isFirst = objective.metric === content.metric;
  const test = isFirst && content.test !== null ? [element("p", "test", `${number(content.test)} on the test rows`)] : [];
  place.replaceChildren(headlineValue(number(best.value), objective.metric), ...test, element("p", "note", trialLink(best.trial), where), list);
  if (trials.mixed_revisions) place.append(element("p", "note", `Note: ${trials.mixed_revisions}.`));
  if (!isFirst) return;
  if (content.caveat) place.append(element("p", "note", `Note: ${content.caveat}.`));
  const more = element("details", "note", element("summary", "", "Model and command"), ...content.details.map(([label, text]) => element("p", "", `${label}: ${text}`)));
  more.open = chosen.get("more") === "yes";
  more.firstChild.addEventListener("click", () => chosen.set("more", more.open ? "" : "yes"));
  if (content.details.length) place.append(more);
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
