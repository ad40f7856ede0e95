// The plots above the timeline. Each has the functions `height`, `draw` and `detailsAt`, which returns the tooltip for a point.

const LABEL_WIDTH = 260; // the maximum width of a log line, in pixels
const MAX_LINES = 12; // the maximum number of log lines in a tooltip

function overviewPlot(model, view) {
  const height = 46;
  const times = 15; // the height of the time labels below the overview
  return {
    height: () => height + times,
    whole: true,
    draw(context, frame, colors) {
      const pixels = Math.max(1, frame.right - frame.left);
      drawBackground(context, frame, colors, model);
      const series = model.series(model.end / (pixels / 3), 0, model.end);
      let maximum = 1;
      for (let bucket = 0; bucket < series.buckets; bucket++) maximum = Math.max(maximum, totalOf(series, bucket));
      const scale = (height - 8) / maximum;
      const width = Math.max(1, series.width * frame.pixels - 0.5);
      for (let bucket = 0; bucket < series.buckets; bucket++) {
        drawStack(context, colors, series, bucket, frame.x(bucket * series.width), width, height, scale);
      }
      if (!model.wholeRun) drawUncovered(context, frame, colors, model);
      context.fillStyle = colors.violation;
      for (const finding of model.findings) {
        const x = Math.min(Math.max(frame.x((finding.from + finding.to) / 2), frame.left), frame.right);
        context.beginPath();
        context.moveTo(x - 5, 0);
        context.lineTo(x + 5, 0);
        context.lineTo(x, 8);
        context.fill();
      }
      const left = frame.x(view.from);
      const right = Math.max(left + 3, frame.x(view.to));
      context.globalAlpha = 0.65;
      context.fillStyle = colors.card;
      context.fillRect(frame.left, 0, left - frame.left, height);
      context.fillRect(right, 0, frame.right - right, height);
      context.globalAlpha = 1;
      context.strokeStyle = colors.ink;
      context.lineWidth = 1.5;
      context.strokeRect(left, 0.75, right - left, height - 1.5);
      drawLabelAtLeft(context, frame, colors, frame.width < NARROW_WIDTH ? "all" : "whole run", height / 2, colors.soft);
      context.clearRect(0, height, frame.width, times);
      if (isZoomed(view)) drawTimes(context, frame, colors, height + 8, SMALL);
    },
    detailsAt: () => null,
  };
}

function totalOf(series, bucket) {
  return series.counts[0][bucket] + series.counts[1][bucket] + series.counts[2][bucket];
}

// Draw the operations of one time bucket as a stacked bar, by outcome.
function drawStack(context, colors, series, bucket, x, width, bottom, scale) {
  let y = bottom;
  for (const outcome of [0, 1, 2]) {
    const tall = series.counts[outcome][bucket] * scale;
    if (!tall) continue;
    context.fillStyle = colors[OUTCOMES[outcome]];
    context.fillRect(x, y - tall, width, tall);
    y -= tall;
  }
}

// Draw the time label of each tick, centered on the tick. Labels that would overlap are skipped.
function drawTimes(context, frame, colors, y, font) {
  const [ticks, step] = timeTicks(frame);
  context.font = font;
  context.fillStyle = colors.soft;
  context.textAlign = "center";
  let free = frame.left - 4;
  for (const time of ticks) {
    const x = frame.x(time);
    const label = formatTime(time, step);
    const half = context.measureText(label).width / 2;
    if (x - half < free || x + half > frame.width) continue;
    context.fillText(label, x, y);
    free = x + half + 10;
  }
  context.textAlign = "left";
}

// The time axis that all plots below it share.
function axisPlot(model, view) {
  return {
    height: () => 24,
    draw(context, frame, colors) {
      drawTimes(context, frame, colors, 11, SANS);
      if (isZoomed(view)) drawLabelAtLeft(context, frame, colors, "below", 11, colors.soft);
      context.strokeStyle = colors.line;
      for (const time of timeTicks(frame)[0]) line(context, frame.x(time), 19, frame.x(time), 24);
      line(context, frame.left, 23, frame.right, 23);
    },
    detailsAt: () => null,
  };
}

function faultsPlot(model) {
  const ROW = 20;
  const lanes = [];
  const boxes = [];
  for (const kind of new Set(model.faults.map((fault) => fault.fault))) {
    const faults = model.faults.filter((fault) => fault.fault === kind).sort((a, b) => a.from - b.from);
    const packed = pack(faults.map((fault) => [fault.from, fault.to ?? model.end]));
    faults.forEach((fault, position) => boxes.push({ fault, lane: lanes.length + packed[position] }));
    for (let lane = 0; lane <= Math.max(...packed); lane++) lanes.push(lane === 0 ? kind : "");
  }
  const notes = model.notes.length ? lanes.push("notes") - 1 : -1;
  const box = (frame, { fault, lane }) => {
    const left = frame.x(fault.from);
    return [left, lane * ROW + 3, Math.max(3, frame.x(fault.to ?? model.end) - left), ROW - 5];
  };
  return {
    height: () => lanes.length * ROW + 4,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, { ...model, faults: [] });
      lanes.forEach((name, lane) => name && drawLabelAtLeft(context, frame, colors, name, lane * ROW + ROW / 2, lane === notes ? colors.soft : colors.ink));
      clipped(context, frame, () => {
        for (const entry of boxes) {
          const [x, y, width, height] = box(frame, entry);
          if (x + width < frame.left || x > frame.right) continue;
          const verified = entry.fault.state === "verified";
          context.fillStyle = verified ? colors.fault : colors.card;
          context.fillRect(x, y, width, height);
          if (!verified) {
            hatch(context, x, y, width, height, colors["fault-band"]);
            context.strokeStyle = colors.fault;
            context.setLineDash([4, 3]);
            context.strokeRect(x + 0.5, y + 0.5, width - 1, height - 1);
            context.setLineDash([]);
          }
          context.font = SMALL;
          context.fillStyle = verified ? colors["on-fault"] : colors.fault;
          const visibleLeft = Math.max(x, frame.left);
          const text = `#${entry.fault.number} ${entry.fault.description || entry.fault.targets}`;
          context.fillText(shorten(context, text, Math.min(x + width, frame.right) - visibleLeft - 8), visibleLeft + 5, y + height / 2 + 0.5);
        }
        drawNotes(context, frame, colors, model, notes * ROW, ROW);
      });
    },
    detailsAt(frame, x, y) {
      const lane = Math.floor(y / ROW);
      if (lane === notes) return noteDetails(frame, model, x);
      const found = boxes.filter((entry) => entry.lane === lane).find((entry) => {
        const [left, , width] = box(frame, entry);
        return x >= left - 2 && x <= left + width + 2;
      });
      return found ? describeFault(found.fault) : null;
    },
  };
}

function drawNotes(context, frame, colors, model, top, row) {
  context.font = SMALL;
  context.fillStyle = colors.soft;
  for (let first = 0, next; first < model.notes.length; first = next) {
    const x = frame.x(model.notes[first].time);
    next = first + 1;
    while (next < model.notes.length && frame.x(model.notes[next].time) < x + 6) next++;
    if (x < frame.left - 400 || x > frame.right) continue;
    context.fillRect(x, top + 3, 2, row - 5);
    // Notes at nearly the same time share a label.
    const text = model.notes.slice(first, next).map((note) => (note.replica ? `${note.replica}: ${note.text}` : note.text)).join("; ");
    const end = next < model.notes.length ? Math.min(frame.right, frame.x(model.notes[next].time)) : frame.right;
    context.fillText(shorten(context, text, end - x - 10), x + 5, top + row / 2 + 0.5);
  }
}

function noteDetails(frame, model, x) {
  const near = model.notes.filter((note) => Math.abs(frame.x(note.time) - x) < 6);
  if (!near.length) return null;
  return { title: near[0].text, lines: [["time", formatTime(near[0].time)], ["replica", near[0].replica], ...near.slice(1).map((note) => ["also", note.text])] };
}

function describeFault(fault) {
  return {
    title: `#${fault.number} ${fault.fault}`,
    lines: [
      ["description", fault.description],
      ["targets", fault.targets],
      ["from", formatTime(fault.from)],
      ["to", fault.to === null ? "never healed" : formatTime(fault.to)],
      ["injected", `${fault.state}: ${fault.injected}`],
      ["healed", `${fault.healState}: ${fault.healed}`],
    ],
  };
}

function rolesPlot(model) {
  const ROW = 20;
  const position = new Map(model.replicas.map((replica, row) => [replica, row]));
  return {
    height: () => model.replicas.length * ROW + 4,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, model);
      model.replicas.forEach((replica, row) => drawLabelAtLeft(context, frame, colors, replica, row * ROW + ROW / 2 + 1));
      clipped(context, frame, () => {
        for (const interval of model.roles) {
          const x = frame.x(interval.from);
          const width = Math.max(1, frame.x(interval.to) - x);
          if (x + width < frame.left || x > frame.right) continue;
          const y = position.get(interval.replica) * ROW + 3;
          drawRole(context, frame, colors, interval, x, y, width, ROW - 5);
        }
      });
    },
    detailsAt(frame, x, y) {
      const replica = model.replicas[Math.floor(y / ROW)];
      const time = frame.time(x);
      const found = model.roles.find((interval) => interval.replica === replica && interval.from <= time && time < interval.to);
      return found ? describeRole(found) : null;
    },
  };
}

// Shows a mark for each log line, and the text of the most informative lines where there is room.
function logPlot(model) {
  const ROW = 24; // the text is above the marks, so that they never cross it
  const replicas = [...new Set(model.log.map((entry) => entry.replica))].sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const byRank = [...model.log].sort((a, b) => a.rank - b.rank);
  return {
    height: () => replicas.length * ROW + 4,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, model);
      replicas.forEach((replica, row) => drawLabelAtLeft(context, frame, colors, replica, row * ROW + ROW / 2));
      clipped(context, frame, () => {
        const taken = replicas.map(() => []);
        for (const entry of byRank) {
          const x = frame.x(entry.time);
          if (x < frame.left || x > frame.right) continue;
          const row = replicas.indexOf(entry.replica);
          context.fillStyle = colors.soft;
          context.fillRect(x, (row + 1) * ROW - 4, 1.5, 4);
          context.font = SMALL;
          const next = Math.min(frame.right, ...taken[row].map(([from]) => from).filter((from) => from >= x));
          const text = shorten(context, entry.text, Math.min(LABEL_WIDTH, next - x - 16));
          if (text.length < 8 || taken[row].some(([from, to]) => from <= x && x <= to)) continue;
          taken[row].push([x, x + context.measureText(text).width + 14]);
          context.fillRect(x, row * ROW + 3, 1.5, ROW - 3);
          context.fillStyle = colors.card;
          context.fillRect(x + 1.5, row * ROW + 3, context.measureText(text).width + 6, 14);
          context.fillStyle = colors.ink;
          context.fillText(text, x + 4, row * ROW + 10);
        }
      });
    },
    detailsAt(frame, x, y) {
      const replica = replicas[Math.floor(y / ROW)];
      const near = model.log.filter((entry) => entry.replica === replica && Math.abs(frame.x(entry.time) - x) < 6);
      if (!near.length) return null;
      const more = near.length > MAX_LINES ? [["", `and ${near.length - MAX_LINES} more`]] : [];
      return { title: `${replica} logged`, lines: [...near.slice(0, MAX_LINES).map((entry) => [formatTime(entry.time), entry.text]), ...more] };
    },
  };
}

function roleName(interval) {
  if (interval.state !== "up") return interval.state;
  return interval.role || "up, role unknown";
}

function drawRole(context, frame, colors, interval, x, y, width, height) {
  let ink = colors["on-role"];
  const silent = interval.state !== "up";
  if (silent) {
    const paused = interval.state === "paused";
    context.fillStyle = colors.card;
    context.fillRect(x, y, width, height);
    if (paused) hatch(context, x, y, width, height, colors.info, 4);
    context.strokeStyle = paused ? colors.info : colors.soft;
    context.setLineDash(paused ? [] : [4, 3]);
    context.strokeRect(x + 0.5, y + 0.5, Math.max(0, width - 1), height - 1);
    context.setLineDash([]);
    ink = colors.ink;
  } else {
    context.fillStyle = interval.isLeader ? colors.leader : colors.role;
    context.fillRect(x, y, Math.max(1, width - 1), height);
    if (interval.isLeader) ink = colors["on-leader"];
  }
  context.font = interval.isLeader ? `600 ${SMALL}` : SMALL;
  const left = Math.max(x, frame.left);
  const text = roleName(interval) + (silent || !interval.term ? "" : ` · ${interval.term}`);
  const shown = shorten(context, text, Math.min(x + width, frame.right) - left - 9);
  if (shown && interval.state === "paused") {
    context.fillStyle = colors.card;
    context.fillRect(left + 2, y + 1, context.measureText(shown).width + 6, height - 2);
  }
  context.fillStyle = ink;
  context.fillText(shown, left + 5, y + height / 2 + 0.5);
}

function describeRole(interval) {
  return {
    title: `${interval.replica}: ${roleName(interval)}${interval.isLeader && interval.role !== "leader" ? " (leader)" : ""}`,
    lines: [
      ["from", formatTime(interval.from)],
      ["to", formatTime(interval.to)],
      ["known leader", interval.leader],
      ["term", interval.term],
      ["commit index", interval.commit === null ? "" : String(interval.commit)],
    ],
  };
}

function throughputPlot(model) {
  const height = 92;
  const seriesOf = (frame) => model.series(6 / frame.pixels, frame.from, frame.to);
  return {
    height: () => height,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, model);
      const series = seriesOf(frame);
      const perSecond = 1e6 / series.width;
      const first = Math.max(0, Math.floor(frame.from / series.width));
      const last = Math.min(series.buckets - 1, Math.floor(frame.to / series.width));
      let maximum = 0;
      for (let bucket = first; bucket <= last; bucket++) maximum = Math.max(maximum, totalOf(series, bucket));
      const step = roundStep(Math.max((maximum * perSecond) / 3, 1));
      const top = Math.max(step, Math.ceil((maximum * perSecond) / step) * step);
      const scale = (height - 10) / top;
      for (let value = 0; value <= top; value += step) {
        drawLabelAtLeft(context, frame, colors, value.toLocaleString("en"), Math.max(6, height - value * scale - (value ? 0 : 6)), colors.soft);
        context.strokeStyle = colors.line;
        line(context, frame.left, height - value * scale - (value ? 0 : 1), frame.right, height - value * scale - (value ? 0 : 1));
      }
      clipped(context, frame, () => {
        const width = Math.max(1, series.width * frame.pixels - 1);
        for (let bucket = first; bucket <= last; bucket++) {
          drawStack(context, colors, series, bucket, frame.x(bucket * series.width), width, height, perSecond * scale);
        }
        if (!model.wholeRun) drawUncovered(context, frame, colors, model);
      });
    },
    detailsAt(frame, x) {
      const series = seriesOf(frame);
      const bucket = Math.floor(frame.time(x) / series.width);
      if (bucket < 0 || bucket >= series.buckets) return null;
      return {
        title: `${formatTime(bucket * series.width)} to ${formatTime((bucket + 1) * series.width)}`,
        lines: OUTCOME_NAMES.map((name, outcome) => [name, `${series.counts[outcome][bucket]} (${Math.round((series.counts[outcome][bucket] * 1e6) / series.width)} per second)`]),
      };
    },
  };
}

function latencyPlot(model) {
  const height = 104;
  const seriesOf = (frame) => model.series(8 / frame.pixels, frame.from, frame.to);
  return {
    height: () => height,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, model);
      const series = seriesOf(frame);
      const lengths = series.latencies;
      const minimum = Math.floor(Math.log10(Math.max(1, Math.min(...lengths.map((entry) => entry.p50), 1e6))));
      const maximum = Math.max(minimum + 1, Math.ceil(Math.log10(Math.max(1, ...lengths.map((entry) => entry.max)))));
      const y = (took) => height - 8 - ((Math.log10(Math.max(1, took)) - minimum) / (maximum - minimum)) * (height - 16);
      for (let power = minimum; power <= maximum; power++) {
        drawLabelAtLeft(context, frame, colors, formatDuration(10 ** power), y(10 ** power), colors.soft);
        context.strokeStyle = colors.line;
        line(context, frame.left, y(10 ** power), frame.right, y(10 ** power));
      }
      clipped(context, frame, () => {
        const x = (entry) => frame.x((entry.bucket + 0.5) * series.width);
        const shown = lengths.filter((entry) => x(entry) > frame.left - 60 && x(entry) < frame.right + 60);
        context.fillStyle = colors.soft;
        for (const entry of shown) context.fillRect(x(entry) - 1.5, y(entry.max) - 1.5, 3, 3);
        for (const [name, dash, width] of [["p95", [4, 3], 1.25], ["p50", [], 2]]) {
          context.strokeStyle = colors.ok;
          context.lineWidth = width;
          context.setLineDash(dash);
          context.beginPath();
          let before = -2;
          for (const entry of shown) {
            if (entry.bucket - before > 1) context.moveTo(x(entry) - 2, y(entry[name]));
            context.lineTo(x(entry) + (entry.bucket - before > 1 ? 2 : 0), y(entry[name]));
            before = entry.bucket;
          }
          context.stroke();
        }
        context.setLineDash([]);
        if (!model.wholeRun) drawUncovered(context, frame, colors, model);
      });
    },
    detailsAt(frame, x) {
      const series = seriesOf(frame);
      const bucket = Math.floor(frame.time(x) / series.width);
      const found = series.latencies.find((entry) => entry.bucket === bucket);
      if (!found) return null;
      return {
        title: `${formatTime(bucket * series.width)} to ${formatTime((bucket + 1) * series.width)}`,
        lines: [["median", formatDuration(found.p50)], ["95th percentile", formatDuration(found.p95)], ["maximum", formatDuration(found.max)], ["measured", `${found.count} successful operations`]],
      };
    },
  };
}
