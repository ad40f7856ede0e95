// Draws the plots of a run in progress, and then loads the page again. A hidden tab gets no frames, so it does not reload.
const RELOAD_MILLISECONDS = 2000;
const plotsElement = document.getElementById("plots");

if (plotsElement) {
  const model = readModel(JSON.parse(document.getElementById("run-data").textContent));
  const view = { from: model.from, to: model.end, end: model.end - model.from };
  const makers = { axis: axisPlot, faults: faultsPlot, roles: rolesPlot, throughput: throughputPlot, latency: latencyPlot };
  const colors = readColors();
  for (const canvas of plotsElement.querySelectorAll("canvas")) {
    const plot = makers[canvas.dataset.plot](model, view);
    plot.draw(...prepare(canvas, plot.height(), view), colors);
  }
}
document.documentElement.dataset.ready = "true";
setTimeout(() => requestAnimationFrame(() => location.reload()), RELOAD_MILLISECONDS);
