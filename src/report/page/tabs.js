// The tabs below the overview. They outlive a redraw, and the URL holds the open one.

const tabs = [...document.querySelectorAll("[role=tab]")];
const panelOf = tab => tab.getAttribute("aria-controls");

function openTab(name) {
  for (const tab of tabs) {
    const isOpen = panelOf(tab) === name;
    tab.setAttribute("aria-selected", isOpen);
    tab.tabIndex = isOpen ? 0 : -1;
    document.getElementById(panelOf(tab)).toggleAttribute("inert", !isOpen);
  }
}

function chooseTab(name) {
  chosen.set("tab", name);
  openTab(name);
  // The tab bar is sticky: without this, the new panel would open at the old one's scroll position.
  const details = document.getElementById("details");
  if (details.getBoundingClientRect().top < 0) details.scrollIntoView();
}

// A link that names no tab opens the one whose plots it configures.
function linkedTab() {
  if (tabs.map(panelOf).includes(chosen.get("tab"))) return chosen.get("tab");
  if (/^\d+-\d+$/.test(chosen.get("time"))) return "timeline";
  const isOfAnalysis = key => /^(axis\d+|across|upwards)$/.test(key);
  return [...chosen.all.keys()].some(isOfAnalysis) ? "analysis" : "trials";
}

tabs.forEach((tab, at) => {
  tab.addEventListener("click", () => chooseTab(panelOf(tab)));
  tab.addEventListener("keydown", event => {
    const next = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: -1 }[event.key];
    if (next === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    const target = tabs.at(next % tabs.length);
    target.focus();
    target.click();
  });
});
openTab(linkedTab());
