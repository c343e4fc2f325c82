// How much each parameter matters.

// So many parameters are shown; the others matter less.
const IMPORTANT_MAX = 20;

// The numbers of the parameters, those that matter most first.
const byImportance = parameters.map((_, at) => at);
if (objective.importance) byImportance.sort((a, b) => objective.importance[b] - objective.importance[a]);

function importance() {
  const shown = byImportance.slice(0, IMPORTANT_MAX);
  const percent = share => `${Math.round(100 * share)}%`;
  const withError = ({ value, dataIndex }) => `${percent(value)} ± ${Math.round(100 * objective.importance_errors[shown[dataIndex]])}`;
  const label = { show: true, position: "right", color: palette.ink, formatter: withError };
  const names = shown.map(at => parameters[at].name);
  return {
    grid: { left: 8, right: 76, top: 6, bottom: 6, containLabel: true },
    xAxis: { type: "value", show: false, min: 0 },
    yAxis: axis({
      label: { color: palette.ink, interval: 0, formatter: name => cut(name, 20) },
      axis: { type: "category", data: names, inverse: true, axisTick: { show: false }, splitLine: { show: false } },
    }),
    series: [{
      type: "bar", barMaxWidth: 26, data: shown.map(at => objective.importance[at]), itemStyle: { color: palette.middle }, label,
      tooltip: { formatter: at => `<b>${escaped(at.name)}</b><br>${withError(at)} of the variance` },
    }],
  };
}

function showImportance() {
  if (parameters.length < 2) return;
  if (!objective.importance) {
    const note = objective.no_importance && element("p", "note whole", `No hyperparameter importance: ${objective.no_importance}.`);
    if (note && ranked.length) document.getElementById("analysis").append(note);
    return;
  }
  const { frame } = section("Hyperparameter importance",
    `Shares of the variance of ${objective.metric} over the whole space, from a surrogate model, with standard errors.`, { isHalf: true });
  figure(frame, Math.max(320, 24 + 22 * Math.min(parameters.length, IMPORTANT_MAX)), importance);
}
