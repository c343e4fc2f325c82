// The marked trials side by side.

// More do not fit beside each other.
const COMPARED_MAX = 10;

function showCompared() {
  const shown = [...marked].slice(0, COMPARED_MAX);
  document.getElementById("compared").hidden = shown.length === 0;
  const table = document.createElement("table");
  const head = table.createTHead().insertRow();
  head.append(document.createElement("th"), ...shown.map(trial => {
    const cell = document.createElement("th");
    cell.scope = "col";
    cell.textContent = `trial ${trial}`;
    cell.style.color = markColour(trial);
    return cell;
  }));
  const body = table.createTBody();
  for (const [name, text] of comparedRows()) {
    const texts = shown.map(text);
    const row = body.insertRow();
    const label = document.createElement("th");
    label.scope = "row";
    label.textContent = name;
    row.append(label);
    for (const words of texts) row.insertCell().textContent = words;
    row.classList.toggle("differs", texts.some(other => other !== texts[0]));
  }
  document.querySelector("#compared .wide").replaceChildren(table);
}

// A label, and what stands there for a trial.
function comparedRows() {
  const came = trial => (trials.from[trial] ? `trial ${trials.from[trial][0]} after epoch ${trials.from[trial][1]}` : "–");
  return [
    ...columns().filter(column => !column.marks).map(({ head, text }) => [head, text]),
    ...(Object.keys(trials.from).length ? [["continued from", came]] : []),
  ];
}
