// The nodes of the cluster, and its event log.

function action(words, title, question, path) {
  const button = make("button", { className: "do", textContent: words, title });
  button.addEventListener("click", () => confirm(question) && attempt(button, () => ask(path, {})));
  return button;
}

function steer(node) {
  const name = encodeURIComponent(node.name);
  if (node.state === "alive") {
    const question = `Drain ${node.name}? It finishes its running work, hands over its data and leaves the cluster.`;
    return action("Drain", "Hand over its data and leave the cluster", question, `/nodes/${name}/drain`);
  }
  if (node.state === "draining") return "";
  const question = `Remove ${node.name} permanently? Data without another replica is lost.`;
  return action("Remove", "Another node replaces it immediately", question, `/members/${name}/remove`);
}

const stateOfNode = node => (node.is_lost ? "lost" : node.state);
const showNodes = table(document.getElementById("nodes"), [
  { head: "node", key: node => node.name, cell: node => node.name },
  { head: "role", key: node => node.role, cell: node => node.role },
  { head: "state", key: stateOfNode, cell: node => make("span", { className: "state-" + stateOfNode(node), textContent: stateOfNode(node) }) },
  { head: "slots", key: node => node.slots, cell: node => String(node.slots) },
  { head: "busy slots", key: node => node.running, cell: node => `${node.running} of ${node.slots}` },
  { head: "data", key: node => node.bytes, cell: node => `${node.partitions} partitions; ${(node.bytes / 1e6).toFixed(1)} MB with checkpoints` },
  { head: "memory", key: node => node.memory, cell: node => `${(node.memory / 1e9).toFixed(1)} GB` },
  { head: "", key: () => 0, cell: steer },
], [0, false]);

function describeCopies(studies, copies, heading) {
  const names = studies.filter(study => study.intact_copies === copies).map(study => study.name);
  const more = names.length > 5 ? ` and ${names.length - 5} more` : "";
  return names.length ? ` ${heading}: ${names.slice(0, 5).join(", ")}${more}.` : "";
}

// What the cluster would survive now.
function showHealth(nodes, studies) {
  const voters = nodes.filter(node => ["leader", "voter"].includes(node.role));
  const there = voters.filter(node => !["left", "suspected"].includes(node.state)).length;
  const spare = there - Math.floor(voters.length / 2) - 1;
  const lacking = studies.reduce((sum, study) => sum + (study.data_lacking ?? 0), 0);
  const outlook = spare > 0 ? `quorum survives the loss of ${spare}` : spare === 0 ? "one more failure loses quorum" : "no quorum, so all studies are blocked";
  const health = document.getElementById("health");
  const words = `${there} of ${voters.length} voters online; ${outlook}.` + (lacking ? ` Data replicas pending: ${lacking}.` : "")
    + describeCopies(studies, 0, "Partly on no live node") + describeCopies(studies, 1, "Only one intact copy");
  if (health.textContent !== words) health.textContent = words;
  health.className = there < voters.length ? "why" : "";
}

// Which nodes cannot reach each other, and why a live node gets no work.
function showProblems(nodes) {
  const problems = document.getElementById("problems");
  const words = nodes.flatMap(node => node.problems).join("\n");
  if (problems.textContent !== words) problems.textContent = words;
  problems.hidden = !words;
}

// The trials that train now, each at the node that has its part of the data. One that hops is seen to move.
const places = document.getElementById("places");
const chips = new Map();
const isCalm = matchMedia("(prefers-reduced-motion: reduce)").matches;

function showTrials(nodes, units) {
  const before = new Map([...chips].map(([key, chip]) => [key, chip.getBoundingClientRect()]));
  chips.clear();
  const chip = ({ study, unit }) => {
    const one = make("a", {
      href: `/studies/cluster:${encodeURIComponent(study)}#trial=${unit.trial}`, textContent: `${study} ${unit.trial}`,
      title: `trial ${unit.trial} of ${study}, epoch ${unit.epoch}, ${unit.partition === null ? "validation" : "partition " + unit.partition}`,
    });
    chips.set(`${study} ${unit.trial}`, one);
    return one;
  };
  places.replaceChildren(...nodes.filter(node => node.state !== "left").map(node =>
    make("div", {}, make("b", { textContent: node.name }), ...units.filter(unit => unit.node === node.name).map(chip))));
  for (const [key, one] of isCalm ? [] : chips) {
    const [from, to] = [before.get(key), one.getBoundingClientRect()];
    if (!from) continue;
    const way = `translate(${from.left - to.left}px, ${from.top - to.top}px)`;
    one.animate([{ transform: way }, { transform: "none" }], { duration: 400, easing: "ease-out" });
  }
}

const megabytes = bytes => `${(bytes / 1e6).toFixed(1)} MB`;
const showLoad = table(document.getElementById("load"), [
  { head: "study", key: study => study.name, cell: study => make("a", { href: "/studies/cluster:" + encodeURIComponent(study.name), textContent: study.name }) },
  { head: "slots", key: study => study.slots_in_use, cell: study => String(study.slots_in_use) },
  { head: "priority", key: study => study.priority, cell: study => String(study.priority) },
  { head: "checkpoint transfer", key: study => study.bytes_hopped, cell: study => megabytes(study.bytes_hopped) },
  { head: "replication", key: study => study.bytes_copied, cell: study => megabytes(study.bytes_copied) },
  { head: "blocked by", key: study => study.causes.length, cell: study => study.causes.map(cause => `${cause.words}: ${cause.help}`).join("; ") || "–" },
], [1, true]);
const showUsers = table(document.getElementById("users"), [
  { head: "name", key: user => user.name, cell: user => user.name },
  { head: "role", key: user => user.role, cell: user => user.role },
  { head: "expires", key: user => user.until, cell: user => when(user.until) },
  {
    head: "", key: () => 0,
    cell: ({ name }) => action("Remove", "", `Remove ${name} and revoke their token?`, `/users/${encodeURIComponent(name)}/remove`),
  },
], [0, false]);
const showEvents = table(document.getElementById("events"), [
  { head: "time", key: event => event.number, cell: event => when(event.at) },
  { head: "event", key: event => event.text, cell: event => event.text },
  { head: "user", key: event => event.user, cell: event => event.user || "" },
], [0, true]);

document.title = "Cluster – wallaby";
const add = document.getElementById("add");
add.addEventListener("submit", event => {
  event.preventDefault();
  const { name, role, days } = Object.fromEntries([...new FormData(add)].filter(([, text]) => text));
  attempt(add.lastElementChild, async () => {
    const { said } = await ask("/users/" + encodeURIComponent(name), { role, days: days && Number(days) });
    document.getElementById("made").textContent = `Token for ${name} (shown only once): ${said}`;
    add.reset();
    showUsers(await ask("/users"));
  });
});
follow("/changes", async () => {
  const isAdmin = document.documentElement.dataset.rights === "admin";
  const questions = ["/nodes", "/units", "/events", "/status", ...(isAdmin ? ["/users"] : [])];
  const [nodes, units, events, load, users] = await Promise.all(questions.map(path => ask(path)));
  showNodes(nodes);
  showHealth(nodes, load);
  showProblems(nodes);
  showTrials(nodes, units);
  showLoad(load.filter(study => study.phase !== "ended"));
  if (users) showUsers(users);
  document.getElementById("people").hidden = !isAdmin;
  showEvents(events.slice(-200));
});
