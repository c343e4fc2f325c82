// What all pages need: to ask, to hear of changes, to make elements. All text is set as text.
"use strict";

async function ask(path, body) {
  const asked = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  const answer = await fetch("/api/v1" + path, asked);
  const isJson = (answer.headers.get("Content-Type") || "").includes("json");
  const said = await (isJson ? answer.json() : answer.text());
  const foreign = answer.status === 403 && /^(.* belongs to .*); --force/.exec(said.detail);
  if (foreign && confirm(`${foreign[1]}. Change it anyway?`)) return ask(path + "?force=true", body);
  if (!answer.ok) throw new Error(foreign ? `${foreign[1]}, and was not changed.` : said.detail || said);
  return said;
}

// Elements with properties; `null` is left out.
function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children.filter(child => child !== null));
  return element;
}

function say(words) {
  const place = document.getElementById("trouble");
  place.textContent = words;
  place.hidden = words === "";
}

// What was said last about the connection; what else was said stays until somebody does something.
let lastTrouble = "";

function sayOfConnection(words) {
  const said = document.getElementById("trouble").textContent;
  if (words !== "" || said === lastTrouble) say(words);
  lastTrouble = words;
}

// Does something that may fail, while its button rests.
async function attempt(button, work) {
  button.disabled = true;
  say("");
  try {
    await work();
  } catch (error) {
    say(error.message);
    scrollTo(0, 0);
  }
  button.disabled = false;
}

const isNode = document.documentElement.dataset.node === "yes";
const GONE = isNode
  ? "This node is not responding. The other nodes serve the same dashboard."
  : "The dashboard server has stopped. Run `wallaby ui` to start it again.";

// The addresses of a node: its port may be one of several.
function addressesOf(web) {
  const [, start, from, to] = web.match(/^(.*:)(\d+)(?:-(\d+))?$/) || [];
  const count = start ? Math.min(64, Number(to || from) - from + 1) : 0;
  return Array.from({ length: count }, (_, at) => start + (Number(from) + at));
}

// Where else the cluster shows this page, and what logs its reader in there: asked as long as this node is there.
let elsewhere = null;
const LOOK_AROUND = 20e3;

async function lookAround() {
  const session = await fetch("/session").then(answer => answer.json());
  const nodes = await ask("/nodes");
  const addresses = nodes.filter(node => node.web && node.state !== "left").flatMap(node => addressesOf(node.web));
  elsewhere = { ...session, addresses: [...new Set(addresses)].filter(address => address !== location.origin) };
}

// Goes on with a node that answers as only nodes of this cluster do.
async function goElsewhere() {
  if (!elsewhere) return;
  const { addresses, nonce, answer, session } = elsewhere;
  const isThere = async address => {
    const said = await fetch(`${address}/alive?${nonce}`, { signal: AbortSignal.timeout(5000) });
    if (await said.text() !== answer) throw new Error("somebody else");
    return address;
  };
  const address = await Promise.any(addresses.map(isThere)).catch(() => null);
  if (!address) return;
  const choices = new URLSearchParams(location.hash.slice(1));
  choices.set("session", session);
  location.replace(`${address}${location.pathname}#${choices}`);
}

if (isNode) {
  const choices = new URLSearchParams(location.hash.slice(1));
  if (choices.has("session")) {
    choices.delete("session");
    history.replaceState(null, "", "#" + choices);
  }
  const keepLooking = () => lookAround().catch(() => {}).then(() => setTimeout(keepLooking, elsewhere ? LOOK_AROUND : 2000));
  keepLooking();
}

// A computer that loses its power or its network closes no connection. A server that lives sends an event more often.
const SILENCE = 7000;

// Says so if the server is gone, or if somebody was logged out.
async function checkServer() {
  const isThere = await fetch("/alive?", { signal: AbortSignal.timeout(3000) }).then(() => true, () => false);
  if (isThere) return ask("/openapi.json").catch(error => sayOfConnection(error.message));
  sayOfConnection(GONE);
  await goElsewhere();
}

// Calls `changed` at once and after each change, never twice at a time, and leaves most of the time to whoever reads.
// Returns a function that asks for a further call. Pages that nobody sees hold no connection: a browser has few of them.
function follow(path, changed) {
  let source = null;
  let waiting = false;
  let busy = false;
  let reading = null;
  const renew = async () => {
    waiting = true;
    if (busy) return;
    busy = true;
    while (waiting) {
      waiting = false;
      const began = performance.now();
      reading = changed().then(() => sayOfConnection(""), error => sayOfConnection(error.message));
      await reading;
      document.documentElement.dataset.renewed = Number(document.documentElement.dataset.renewed || 0) + 1;
      const rest = Math.min(3000, Math.max(400, performance.now() - began));
      if (source) await new Promise(done => setTimeout(done, rest));
    }
    busy = false;
  };
  let silence = null;
  const heard = () => {
    clearInterval(silence);
    silence = setInterval(checkServer, SILENCE);
  };
  const stop = () => {
    clearInterval(silence);
    if (source) source.close();
    source = null;
  };
  const listen = () => {
    stop();
    source = new EventSource("/api/v1" + path);
    heard();
    source.addEventListener("change", heard);
    source.addEventListener("change", renew);
    source.addEventListener("end", async () => {
      waiting = false;
      // The server exits when the stream closes, so no request may be in flight then.
      await reading;
      await changed().catch(() => {});
      stop();
      document.documentElement.dataset.over = "yes";
      sayOfConnection(GONE);
    });
    source.onerror = checkServer;
  };
  document.addEventListener("visibilitychange", () => (document.hidden ? stop() : listen()));
  if (!document.hidden) {
    renew();
    listen();
  }
  return renew;
}

function logOut() {
  const button = make("button", { className: "do", textContent: "Log out" });
  button.addEventListener("click", () => fetch("/logout", { method: "POST" }).then(() => location.assign("/")));
  return button;
}

// What somebody has written: a number, a list, or a word as it is.
function valueIn(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

// Hands a text to the browser as a file to keep.
function download(name, content) {
  const address = URL.createObjectURL(new Blob([content]));
  make("a", { href: address, download: name }).click();
  URL.revokeObjectURL(address);
}

function navigation() {
  const link = (href, words) => {
    const here = location.pathname === href;
    return make("a", { href, textContent: words, ariaCurrent: here ? "page" : null });
  };
  const { cluster, rights, user } = document.documentElement.dataset;
  document.body.prepend(
    make("nav", {},
      link("/", "Studies"), rights === "viewer" ? null : link("/new", "New study"),
      cluster === "yes" ? link("/cluster", "Cluster") : null,
      user ? make("span", { textContent: `${user} (${rights})` }) : null,
      user ? logOut() : null),
    make("p", { id: "stale", role: "alert", hidden: true }),
    make("p", { id: "trouble", role: "alert", hidden: true }));
  if (cluster === "yes") watchQuorum();
}

// A node without a leader or a quorum still answers, from its own records.
async function watchQuorum() {
  const nodes = document.hidden ? null : await ask("/nodes").catch(() => null);
  if (nodes) {
    const voters = nodes.filter(node => ["leader", "voter"].includes(node.role));
    const up = voters.filter(node => node.state !== "left");
    Object.assign(document.getElementById("stale"), {
      hidden: up.some(node => node.role === "leader") && 2 * up.length > voters.length,
      textContent: "The cluster has no leader or no quorum, so this page may be out of date, and its studies make no progress.",
    });
  }
  setTimeout(watchQuorum, 3000);
}

// A table that is sorted by a click on a head. A column has a head, a text or an element, and what to sort by.
// `nameOf` tells one row from all others.
function table(place, columns, start, nameOf = columns[0].key) {
  const body = make("tbody", {});
  let [by, descending] = start;
  let rows = [];
  const draw = () => {
    const key = columns[by].key;
    const sorted = [...rows].sort((one, other) => {
      const [a, b] = [key(one) ?? null, key(other) ?? null];
      if (a === null || b === null) return (a === null) - (b === null);
      const order = typeof a === "string" ? a.localeCompare(b, undefined, { numeric: true }) : a - b;
      return descending ? -order : order;
    });
    heads.forEach((head, at) => {
      head.ariaSort = at === by ? (descending ? "descending" : "ascending") : null;
    });
    // What is as it was stays: somebody may be at it with the keyboard, or in the middle of a click.
    sorted.forEach((row, at) => {
      const cells = columns.map(({ cell }) => make("td", {}, cell(row)));
      const line = body.rows[at] ?? body.insertRow();
      if (line.dataset.of !== String(nameOf(row))) line.replaceChildren(...cells);
      else cells.forEach((cell, at) => cell.isEqualNode(line.cells[at]) || line.cells[at].replaceWith(cell));
      line.dataset.of = nameOf(row);
    });
    while (body.rows.length > sorted.length) body.deleteRow(-1);
  };
  const heads = columns.map(({ head }, at) => {
    const button = make("button", { textContent: head });
    button.addEventListener("click", () => {
      descending = at === by && !descending;
      by = at;
      draw();
    });
    return make("th", { scope: "col" }, button);
  });
  place.replaceChildren(make("table", {}, make("thead", {}, make("tr", {}, ...heads)), body));
  return shown => {
    rows = shown;
    draw();
  };
}

// How long a study that runs will still take, in words; nothing as long as nobody can tell.
function timeLeft({ state, seconds_left: left, seconds_left_range: range }) {
  if (state !== "running" || !left) return "";
  const text = seconds => {
    const minutes = Math.round(seconds / 60);
    return seconds < 90 ? Math.ceil(seconds) + " s" : minutes < 90 ? minutes + " min" : (minutes / 60).toFixed(1) + " h";
  };
  return `${text(left)} left${range ? ` (${range.map(text).join(" to ")})` : ""}`;
}

function rounded(value) {
  return value === null || value === undefined ? "–" : String(Number(value.toPrecision(5)));
}

function when(moment) {
  return moment ? new Date(moment).toLocaleString([], { dateStyle: "medium", timeStyle: "short" }) : "–";
}

navigation();
