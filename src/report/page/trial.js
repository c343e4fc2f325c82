// The page of one trial, at `#trial=N`: its curve beside the best one, its configuration and where it has run.

// Of a trial that has hopped more often, the latest places are listed.
const PLACES_MAX = 50;

function durationText(millis) {
  const { unit, millis: size } = clockFor(millis);
  return `${withDigits(millis / size, 3)} ${unit}`;
}

function trialCurves(trial) {
  const known = drawnCurves[objective.metric] ?? {};
  const line = (one, name, color) => ({
    type: "line", name, color, symbolSize: 5,
    data: (known[one] ?? []).map((value, at) => [placeOnAxis(one, at), value]),
  });
  const best = objective.best?.trial ?? trial;
  const series = [line(trial, `trial ${trial}`, palette.accent)];
  if (best !== trial) series.unshift(line(best, `best: trial ${best}`, palette.best));
  const log = wantsLog(series.flatMap(({ data }) => data.map(point => point[1])));
  return {
    legend: { top: 0, textStyle: { color: palette.faint } },
    grid: { left: 70, right: 24, top: 30, bottom: 46 },
    xAxis: numberAxis(own?.counter ?? axisName, { nameGap: 28, ...(!own && !content.axis && { minInterval: 1 }) }),
    yAxis: numberAxis(objective.metric, { type: log ? "log" : "value", nameGap: 52 }),
    series,
  };
}

// One row for each stretch of epochs in one slot, and one for each failed attempt.
function placesOf(trial) {
  const stays = [];
  units.trial.forEach((one, at) => {
    if (one !== trial) return;
    // A program's exit is a unit after its last epoch.
    const [last, epoch] = [stays.at(-1), Math.min(units.epoch[at], Math.max(1, born(trial) + trials.epochs[trial]))];
    if (last?.slot === units.slot[at]) last.until = epoch;
    else stays.push({ at: start[at], slot: units.slot[at], epoch, until: epoch });
  });
  const epochsText = ({ epoch, until = epoch }) => (until > epoch ? `epochs ${epoch} to ${until}` : `epoch ${epoch}`);
  return [...stays, ...units.failed.filter(failed => failed.trial === trial)].sort((a, b) => a.at - b.at).slice(-PLACES_MAX)
    .map(stay => [`after ${durationText(stay.at)}`, `${slotName(stay.slot)}: ${epochsText(stay)}${stay.why ? ": " + stay.why : ""}`]);
}

// deno-lint-ignore no-unused-vars -- main.js calls it
function showTrial() {
  if (pageTrial === null) return;
  const [trial, place] = [pageTrial, document.getElementById("trial-parts")];
  const value = objective.values[trial];
  const result = value === null ? [] : [`${objective.metric} ${number(value)} at epoch ${trials.best_epoch[trial]}`, `rank ${ranks[trial] + 1} of ${ranked.length}`];
  document.querySelector("#trial h2").textContent = `Trial ${trial}`;
  document.querySelector("#trial .note").textContent = [endInWords(trial), ...result, `trained for ${durationText(content.durations[trial])}`].join(" · ");
  const { frame } = section("Learning curve", "Beside the best trial's.", { place: "trial-parts", isHalf: true });
  figure(frame, 280, () => trialCurves(trial));
  const card = (title, rows, ...more) => {
    const list = element("dl", "scroll");
    pairs(list, rows);
    place.append(element("section", "half", element("h2", "", title), list, ...more));
  };
  const config = Object.entries(content.configs[trial] ?? Object.fromEntries(parameters.map(it => [it.name, valueOf(it, trial)])));
  const command = content.commands[trial] ? [element("pre", "", content.commands[trial])] : [];
  card("Configuration", config, ...command);
  card("Where it has run", placesOf(trial));
}
