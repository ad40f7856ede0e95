// Decodes the data of the page (see page_data.py), and computes throughput and latency.
const MAX_BUCKETS = 20000;

// Move all times so that the axis starts at zero. `formatTime` adds the origin again.
function withoutOrigin(data) {
  const { origin } = data;
  if (!origin) return data;
  const moved = (entry) => ({ ...entry, from: entry.from - origin, to: entry.to === null ? null : entry.to - origin });
  data.operations.call[0] -= origin;
  return {
    ...data,
    end: Math.max(1, data.end - origin),
    covered: data.covered?.map((time) => time - origin) ?? null,
    faults: data.faults.map(moved),
    findings: data.findings.map(moved),
    notes: data.notes.map((note) => ({ ...note, time: note.time - origin })),
    finalReads: data.finalReads === null ? null : data.finalReads - origin,
  };
}

function readModel(stored) {
  const data = withoutOrigin(stored);
  Object.assign(timeScale, { origin: data.origin, hasTimes: data.hasTimes, lines: data.lines });
  const columns = data.operations;
  const size = columns.call.length;
  const call = new Float64Array(size);
  const index = new Float64Array(size);
  const end = new Float64Array(size);
  let time = 0;
  let line = 0;
  for (let row = 0; row < size; row++) {
    call[row] = time += columns.call[row];
    index[row] = line += columns.index[row];
    end[row] = columns.took[row] < 0 ? data.end : time + columns.took[row];
  }
  const model = { ...data, ...columns, size, call, index, ended: end };
  model.byProcess = data.texts.process.map(() => []);
  for (let row = 0; row < size; row++) model.byProcess[columns.process[row]].push(row);
  model.series = cachedSeries(model);
  return model;
}

function textOf(model, column, row) {
  const position = model[column][row];
  return position < 0 ? null : model.texts[column === "result" ? "value" : column][position];
}

function labelOf(model, row, withKey) {
  const value = textOf(model, "value", row);
  const result = textOf(model, "result", row);
  const parts = [withKey ? textOf(model, "key", row) : null, textOf(model, "f", row), value, result === null ? null : `→ ${result}`];
  return parts.filter((part) => part !== null).join(" ");
}

// Returns a function that computes throughput and latency per time bucket. It rounds the bucket width up, and caches its results.
// If the page lacks some operations of the time from `from` to `to`, the function returns the stored series of the whole run.
function cachedSeries(model) {
  const cache = new Map();
  const stored = model.wholeRun && readSeries(model.wholeRun, model.end);
  return (minWidth, from, to) => {
    if (stored && model.covered && (from < model.covered[0] || to > model.covered[1])) return stored;
    const width = roundStep(Math.max(minWidth, model.end / MAX_BUCKETS, 1000));
    if (!cache.has(width)) cache.set(width, computeSeries(model, width));
    return cache.get(width);
  };
}

function readSeries({ width, rows }, end) {
  const buckets = Math.ceil(end / width) + 1;
  const counts = OUTCOMES.map(() => new Uint32Array(buckets));
  const latencies = [];
  for (const [bucket, ok, fail, info, p50, p95, max] of rows) {
    [ok, fail, info].forEach((count, outcome) => (counts[outcome][bucket] = count));
    if (ok) latencies.push({ bucket, count: ok, p50, p95, max });
  }
  return { width, buckets, counts, latencies };
}

function computeSeries(model, width) {
  const buckets = Math.ceil(model.end / width) + 1;
  const counts = OUTCOMES.map(() => new Uint32Array(buckets));
  const took = new Map();
  for (let row = 0; row < model.size; row++) {
    if (model.took[row] < 0) continue;
    const bucket = Math.floor(model.ended[row] / width);
    const outcome = model.outcome[row];
    counts[outcome][bucket]++;
    if (outcome !== 0) continue;
    if (!took.has(bucket)) took.set(bucket, []);
    took.get(bucket).push(model.took[row]);
  }
  const latencies = [...took].sort((a, b) => a[0] - b[0]).map(([bucket, lengths]) => {
    lengths.sort((a, b) => a - b);
    const share = (part) => lengths[Math.min(lengths.length - 1, Math.ceil(part * lengths.length) - 1)];
    return { bucket, count: lengths.length, p50: share(0.5), p95: share(0.95), max: lengths[lengths.length - 1] };
  });
  return { width, buckets, counts, latencies };
}

// Returns the index of the first operation that was invoked after `time`. The rows must be sorted by invocation time.
function firstAfter(rows, call, time) {
  let low = 0;
  let high = rows.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (call[rows[middle]] <= time) low = middle + 1;
    else high = middle;
  }
  return low;
}

// Assign each interval to the first free lane, so that intervals in one lane don't overlap. The intervals must be sorted by start time.
function pack(intervals, gap = 0) {
  const busyUntil = [];
  return intervals.map(([from, to]) => {
    let lane = busyUntil.findIndex((until) => until <= from);
    if (lane < 0) lane = busyUntil.length;
    busyUntil[lane] = to + gap;
    return lane;
  });
}
