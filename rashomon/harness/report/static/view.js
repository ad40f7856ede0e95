// The time range that all plots show, in microseconds since the run began.
const MIN_VIEW = 50;

function makeView(end, onChange) {
  const view = { from: 0, to: end, end };
  view.set = (from, to) => {
    const length = Math.min(Math.max(to - from, MIN_VIEW), end);
    const middle = (from + to) / 2;
    view.from = Math.min(Math.max(middle - length / 2, 0), end - length);
    view.to = view.from + length;
    onChange();
  };
  view.zoom = (factor, at = (view.from + view.to) / 2) => {
    const length = Math.min(Math.max((view.to - view.from) * factor, MIN_VIEW), end);
    const share = (at - view.from) / (view.to - view.from);
    view.set(at - share * length, at + (1 - share) * length);
  };
  view.pan = (time) => {
    const length = view.to - view.from;
    const from = Math.min(Math.max(view.from + time, 0), end - length);
    view.set(from, from + length);
  };
  view.all = () => view.set(0, end);
  return view;
}

function isZoomed(view) {
  return view.to - view.from < view.end * 0.98;
}

// Round up to the next number in the series 1, 2, 5, 10, 20, 50, ...
function roundStep(minimum) {
  let size = 10 ** Math.floor(Math.log10(minimum));
  for (const factor of [1, 2, 5, 10]) if (size * factor >= minimum * 0.999999) return size * factor;
  return size * 10;
}

// How times are labeled (see `time_axis_data` in page_data.py). Without timestamps, events are one second apart.
const timeScale = { origin: 0, hasTimes: true, lines: [] };

function formatTime(sinceOrigin, step = 1000) {
  const time = sinceOrigin + timeScale.origin;
  if (!timeScale.hasTimes) {
    const position = Math.round(time / 1e6);
    return position < timeScale.lines.length ? `line ${timeScale.lines[position]}` : `event ${position}`;
  }
  const decimals = Math.min(6, Math.max(0, Math.ceil(-Math.log10(step / 1e6) - 1e-9)));
  return `${(time / 1e6).toFixed(decimals)} s`;
}

function formatDuration(duration) {
  if (duration < 1000) return `${duration} µs`;
  if (duration < 1e6) return `${Number((duration / 1000).toPrecision(3))} ms`;
  return `${Number((duration / 1e6).toPrecision(4))} s`;
}
