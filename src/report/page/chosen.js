// What outlasts a drawing of the page: what its reader has chosen. The address holds it, so that a link shows
// it to others.
"use strict";

const root = document.documentElement;
root.dataset.errors = "";
window.addEventListener("error", event => { root.dataset.errors += event.message + "\n"; });

const chosen = {
  all: new URLSearchParams(location.hash.slice(1)),
  get(name) {
    return this.all.get(name) ?? "";
  },
  set(name, value) {
    if (value === "") this.all.delete(name);
    else this.all.set(name, value);
    // A page inside of another one may not change its address.
    try { history.replaceState(null, "", "#" + this.all); } catch { /* then it is not in a link */ }
  },
};

// The page of a trial selects it.
if (/^\d{1,9}$/.test(chosen.get("trial"))) chosen.all.set("trials", chosen.get("trial"));

// Somebody has followed a link to the same page.
window.addEventListener("hashchange", () => location.reload());

// How many rows of the ranking somebody has scrolled to.
let rowsSeen = 0;

// What listens to something outside of a drawing stops with it.
let drawing = new AbortController();

const DRAWN_PARTS = ["trial-parts", "overview-plots", "objective", "ranking", "analysis", "timeline", "facts", "search-space", "fixed", "metrics"];

// Takes away what was drawn last.
function clear() {
  drawing.abort();
  drawing = new AbortController();
  document.querySelectorAll("[_echarts_instance_]").forEach(element => echarts.getInstanceByDom(element)?.dispose());
  for (const id of DRAWN_PARTS) document.getElementById(id).replaceChildren();
  root.dataset.drawn = 0;
}
