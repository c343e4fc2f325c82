// Shows everything.

showOverview();
showHistory();
showFront();
showRanking();
showCurves();
showImportance();
showParallel();
showContour();
showDistribution();
showAgainst();
showHypervolume();
showRungs();
showLineage();
showTimeline();
showConfiguration();
showTrial();
showMarks();
root.dataset.figures = figures.length;
drawAll();
dark.addEventListener("change", () => {
  palette = readPalette();
  drawAll();
}, { signal: drawing.signal });
// All of it is shown.
