// All studies, as they are now.

let studies = [];

function nameOf(study) {
  return study.run.split("/").at(-1);
}

// A run here and a study of the cluster may have the same name.
function addressOf(study) {
  return "/studies/" + encodeURIComponent((study.cluster ? "cluster:" : "") + nameOf(study));
}

function progressOf(study) {
  if (study.trials === null) return "–";
  const failed = study.trials_failed ? make("span", { className: "error", textContent: `, ${study.trials_failed} failed` }) : null;
  const bar = make("progress", study.state === "running" ? { value: study.done } : { max: study.trials, value: study.trials_ended });
  return make("span", {}, bar, `${study.trials_ended} of ${study.trials}`, failed, make("small", { textContent: timeLeft(study), style: "display: block" }));
}

// The best so far after more and more trials, as a small curve.
function curveOf(points) {
  if (!points || points.length < 2) return "";
  const values = points.map(([, value]) => value);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const place = (value, at) => `${(at / (values.length - 1) * 78 + 1).toFixed(1)},${(17 - (value - low) / (high - low || 1) * 16).toFixed(1)}`;
  const element = (tag, attributes) => {
    const one = document.createElementNS("http://www.w3.org/2000/svg", tag);
    Object.entries(attributes).forEach(([name, value]) => one.setAttribute(name, value));
    return one;
  };
  const curve = element("svg", { viewBox: "0 0 80 18", class: "curve", role: "img", "aria-label": "best value so far" });
  curve.append(element("polyline", { points: values.map(place).join(" ") }));
  return curve;
}

function bestOf(study) {
  if (!study.best) return "–";
  return make("span", {}, curveOf(study.curve), ` ${study.best.metric} ${rounded(study.best.objective)}`);
}

function sizeOf({ bytes }) {
  if (bytes === null) return "–";
  const power = Math.min(4, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  return `${(bytes / 1000 ** power).toFixed(power ? 1 : 0)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}

function nameCell(study) {
  const link = make("a", { href: addressOf(study), textContent: nameOf(study), title: study.label.note });
  return make("span", {}, link, ...study.label.tags.map(tag => make("small", { className: "tag", textContent: tag })));
}

function archive(study) {
  const isArchived = study.label.archived;
  const button = make("button", {
    className: "do", textContent: isArchived ? "Unarchive" : "Archive", title: isArchived ? "" : "Hide it from this list. Nothing is deleted.",
  });
  button.addEventListener("click", () => attempt(button, async () => {
    await ask(addressOf(study) + "/label", { archived: !isArchived });
    await renew();
  }));
  return button;
}

// The studies that are compared; the address holds them, so that a link shows the same.
const ticked = new Set(new URLSearchParams(location.hash.slice(1)).getAll("study"));

function tick(study) {
  const address = addressOf(study);
  const box = make("input", { type: "checkbox", checked: ticked.has(address), ariaLabel: `compare ${nameOf(study)}` });
  box.addEventListener("change", () => {
    if (!ticked.delete(address)) ticked.add(address);
    history.replaceState(null, "", "#" + new URLSearchParams([...ticked].map(address => ["study", address])));
    compare().catch(error => say(error.message));
  });
  return box;
}

let library = null;

function readLibrary() {
  const failed = () => {
    library = null;
    return new Error("cannot draw the plots: the chart library failed to load");
  };
  library ??= new Promise((done, refuse) => {
    document.head.append(make("script", { src: "/library.js", onload: done, onerror: () => refuse(failed()) }));
  });
  return library;
}

// A figure for each metric that the ticked studies go by.
async function compare() {
  const isShown = study => ticked.has(addressOf(study)) && study.best;
  if (studies.some(isShown)) await readLibrary();
  const shown = studies.filter(isShown);
  const frame = document.getElementById("together");
  frame.hidden = shown.length === 0;
  const metrics = [...new Set(shown.map(study => study.best.metric))];
  const place = frame.lastElementChild;
  while (place.children.length > metrics.length) {
    echarts.dispose(place.lastChild);
    place.lastChild.remove();
  }
  metrics.forEach((metric, at) => {
    if (!place.children[at]) place.append(make("div", { className: "figure", role: "img" }));
    const chart = echarts.getInstanceByDom(place.children[at]) || echarts.init(place.children[at]);
    chart.resize();
    chart.setOption(bestOfEach(metric, shown.filter(study => study.best.metric === metric)), { notMerge: true });
  });
}

function bestOfEach(metric, shown) {
  const colour = name => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
  const axis = {
    type: "value", scale: true, nameLocation: "middle", nameTextStyle: { color: colour("--faint") }, axisLabel: { color: colour("--faint") },
    splitLine: { lineStyle: { color: colour("--rule") } },
  };
  const line = (study, at) => ({
    name: nameOf(study), type: "line", step: "end", symbolSize: 5, data: study.curve,
    color: `hsl(${(200 + at * 137.508) % 360} 60% ${colour("--trial-light")})`,
  });
  return {
    animation: false, aria: { enabled: true }, textStyle: { fontFamily: getComputedStyle(document.body).fontFamily },
    grid: { left: 74, right: 24, top: 40, bottom: 46 },
    legend: { type: "scroll", textStyle: { color: colour("--ink") } },
    tooltip: { confine: true, valueFormatter: rounded },
    xAxis: { ...axis, name: "trials", nameGap: 28, minInterval: 1 },
    yAxis: { ...axis, name: metric, nameGap: 54 },
    series: shown.map(line),
  };
}

addEventListener("resize", compare);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", compare);

const hasCluster = document.documentElement.dataset.cluster === "yes";
const columns = [
  { head: "", key: study => Number(!ticked.has(addressOf(study))), cell: tick },
  {
    head: "study", key: nameOf,
    cell: nameCell,
  },
  {
    head: "state", key: study => study.state,
    cell: study => make("span", { className: "state-" + study.state, title: study.why || "", textContent: study.state }),
  },
  { head: "trials", key: study => study.trials_ended, cell: progressOf },
  {
    head: "best value", key: study => study.best && study.best.objective,
    cell: bestOf,
  },
  { head: "owner", isShown: hasCluster, key: study => study.owner, cell: study => study.owner || "–" },
  { head: "size", isShown: hasCluster, key: study => study.bytes, cell: sizeOf },
  {
    head: "slots", isShown: hasCluster, key: study => study.slots,
    cell: study => (study.slots === null ? "–" : make("span", { textContent: study.slots, title: `priority ${study.priority}` })),
  },
  { head: "location", isShown: hasCluster && !isNode, key: study => String(study.cluster), cell: study => (study.cluster ? "cluster" : "local") },
  { head: "started", key: study => study.began, cell: study => when(study.began) },
  { head: "updated", key: study => study.last, cell: study => when(study.last) },
  { head: "", key: () => 0, cell: archive },
].filter(({ isShown }) => isShown !== false);
const show = table(document.getElementById("studies"), columns, [columns.findIndex(({ head }) => head === "started"), true], addressOf);

function draw() {
  const words = document.getElementById("search").value.toLowerCase().split(/\s+/).filter(Boolean);
  const text = study => [study.run, study.study, study.state, study.why, study.label.by, study.label.note, ...study.label.tags].join(" ").toLowerCase();
  show(studies.filter(study => words.every(word => text(study).includes(word))));
  document.getElementById("none").hidden = studies.length > 0;
}

document.title = "Studies – wallaby";
document.getElementById("search").addEventListener("input", draw);
const archived = document.getElementById("archived");

async function renew() {
  studies = await ask("/studies" + (archived.checked ? "?all=true" : ""));
  draw();
  await compare();
}

archived.addEventListener("change", () => attempt(archived, renew));
follow("/changes", renew);
