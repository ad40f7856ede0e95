// The plot of all operations, with one bar per operation and one lane per process. Only visible bars are drawn.
const LANE_HEIGHT = 20;
const BAR_HEIGHT = 13;
const TAIL_WIDTH = 44; // the length in pixels by which an operation with an unknown outcome extends past its timeout
const MAX_LANES_WITH_ONE_PROCESS = 16;

function timelinePlot(model, choice) {
  let lanes = [];
  let highlighted = new Set();
  const gradients = new Map();

  function arrange() {
    const chosen = [];
    model.byProcess.forEach((rows, process) => {
      if (choice.process >= 0 && choice.process !== process) return;
      const shown = choice.key < 0 ? rows : rows.filter((row) => model.key[row] === choice.key);
      if (shown.length) chosen.push({ process, rows: shown });
    });
    chosen.sort((a, b) => model.call[a.rows[0]] - model.call[b.rows[0]]);
    // If there are many processes, processes that do not overlap in time share a lane.
    const span = ({ rows }) => [model.call[rows[0]], busyUntil(rows[rows.length - 1])];
    const laneNumbers = chosen.length <= MAX_LANES_WITH_ONE_PROCESS ? chosen.map((_, position) => position) : pack(chosen.map(span));
    lanes = [];
    chosen.forEach((entry, position) => (lanes[laneNumbers[position]] ??= []).push(entry));
    const name = (lane) => model.texts.process[lane[0].process];
    lanes.sort((a, b) => name(a).localeCompare(name(b), "en", { numeric: true }));
    highlighted = new Set(choice.finding >= 0 ? model.findings[choice.finding].rows : []);
  }

  // An operation that never ended would occupy its lane to the end of the run. Reserve only enough time to draw its start.
  function busyUntil(row) {
    return model.took[row] < 0 ? model.call[row] + model.end / 200 : model.ended[row];
  }

  function box(frame, row) {
    const left = frame.x(model.call[row]);
    const open = model.took[row] < 0;
    const right = open ? left + 4 : frame.x(model.ended[row]);
    const width = Math.max(1.5, right - left);
    return { left, width, reach: left + width + (model.outcome[row] === 2 ? TAIL_WIDTH : 0) };
  }

  function visit(frame, entry, draw) {
    const margin = (TAIL_WIDTH + 6) / frame.pixels;
    let position = Math.max(0, firstAfter(entry.rows, model.call, frame.from - margin) - 1);
    for (; position < entry.rows.length && model.call[entry.rows[position]] <= frame.to; position++) draw(entry.rows[position]);
  }

  function drawLane(context, frame, colors, entries, y) {
    const labels = [];
    // Merge adjacent bars that have the same outcome, because there can be thousands that are thinner than a pixel.
    const runs = [null, null, null];
    let drawn = 0;
    const flush = (outcome) => {
      if (!runs[outcome]) return;
      const [left, right] = runs[outcome];
      context.fillStyle = colors[OUTCOMES[outcome]];
      context.fillRect(left, y, right - left > 4 ? right - left - 0.75 : right - left, BAR_HEIGHT);
      runs[outcome] = null;
      drawn++;
    };
    for (const entry of entries) {
      visit(frame, entry, (row) => {
        const { left, width, reach } = box(frame, row);
        if (reach < frame.left) return;
        const outcome = model.outcome[row];
        if (width > 52) labels.push([row, left, width]);
        if (outcome === 2 && width > 3) {
          flush(0);
          drawUnknownOutcome(context, colors, left, width, y);
          drawn++;
          return;
        }
        const run = runs[outcome];
        if (run && left <= run[1] + 0.5 && width < 4) run[1] = Math.max(run[1], left + width);
        else {
          flush(outcome);
          runs[outcome] = [left, left + width];
        }
      });
    }
    for (const outcome of [0, 1, 2]) flush(outcome);
    for (const [row, left, width] of labels) drawLabel(context, frame, colors, row, left, width, y);
    return drawn;
  }

  // An operation with an unknown outcome fades out after its client gave up, because it may still take effect.
  function drawUnknownOutcome(context, colors, left, width, y) {
    context.drawImage(gradientImage(colors.info, colors["info-faded"]), left, y, width, BAR_HEIGHT);
    context.drawImage(gradientImage(colors["info-faded"], "transparent"), left + width, y + BAR_HEIGHT / 2 - 3, TAIL_WIDTH, 6);
    context.fillStyle = colors.info;
    context.fillRect(left, y, 1.5, BAR_HEIGHT);
  }

  // Scaling an image of a gradient is many times faster than creating a gradient for each bar.
  function gradientImage(from, to) {
    const name = `${from} ${to}`;
    if (!gradients.has(name)) {
      const canvas = document.createElement("canvas");
      canvas.width = 64;
      canvas.height = 1;
      const context = canvas.getContext("2d");
      const gradient = context.createLinearGradient(0, 0, 64, 0);
      gradient.addColorStop(0, from);
      gradient.addColorStop(1, to);
      context.fillStyle = gradient;
      context.fillRect(0, 0, 64, 1);
      gradients.set(name, canvas);
    }
    return gradients.get(name);
  }

  function drawLabel(context, frame, colors, row, left, width, y) {
    const start = Math.max(left, frame.left);
    context.font = MONO;
    context.fillStyle = colors[`on-${OUTCOMES[model.outcome[row]]}`];
    context.fillText(shorten(context, labelOf(model, row, choice.key < 0), Math.min(left + width, frame.right) - start - 8), start + 4, y + BAR_HEIGHT / 2 + 0.5);
  }

  // Outline the operations of the selected finding, and label them where there is room.
  function drawHighlighted(context, frame, colors, entries, y) {
    const rows = entries.flatMap((entry) => entry.rows.filter((row) => highlighted.has(row)));
    rows.sort((a, b) => model.call[a] - model.call[b]);
    let free = frame.left;
    rows.forEach((row, position) => {
      const { left, width } = box(frame, row);
      const right = left + width;
      if (right < frame.left || left > frame.right) return;
      context.strokeStyle = colors.violation;
      context.lineWidth = 2;
      context.strokeRect(left - 1.5, y - 1.5, width + 3, BAR_HEIGHT + 3);
      context.font = MONO;
      const text = labelOf(model, row, choice.key < 0);
      const length = context.measureText(text).width + 10;
      const next = position + 1 < rows.length ? box(frame, rows[position + 1]).left - 4 : frame.right;
      const x = next - right >= length ? right + 5 : left - free >= length ? left - length + 3 : null;
      free = right + 4;
      if (width > length || x === null) return;
      free = Math.max(free, x + length);
      context.fillStyle = colors.card;
      context.fillRect(x - 1, y - 1, length - 7, BAR_HEIGHT + 2);
      context.fillStyle = colors.violation;
      context.fillText(text, x + 1, y + BAR_HEIGHT / 2 + 0.5);
    });
  }

  function laneName(frame, entries) {
    const inView = entries.filter(({ rows }) => model.call[rows[0]] <= frame.to && busyUntil(rows[rows.length - 1]) >= frame.from);
    const names = (inView.length ? inView : entries).map(({ process }) => model.texts.process[process]);
    return names.length === 1 ? names[0] : `${names[0]} …`;
  }

  return {
    arrange,
    height: () => Math.max(2, lanes.length) * LANE_HEIGHT + 6,
    draw(context, frame, colors) {
      drawBackground(context, frame, colors, model);
      let drawn = 0;
      lanes.forEach((entries, lane) => drawLabelAtLeft(context, frame, colors, laneName(frame, entries), lane * LANE_HEIGHT + LANE_HEIGHT / 2 + 1, colors.soft));
      clipped(context, frame, () => {
        lanes.forEach((entries, lane) => (drawn += drawLane(context, frame, colors, entries, lane * LANE_HEIGHT + 4)));
        if (highlighted.size) lanes.forEach((entries, lane) => drawHighlighted(context, frame, colors, entries, lane * LANE_HEIGHT + 4));
        drawUncovered(context, frame, colors, model);
      });
      document.documentElement.dataset.drawn = drawn;
    },
    detailsAt(frame, x, y) {
      const entries = lanes[Math.floor((y - 1) / LANE_HEIGHT)] ?? [];
      let best = null;
      let nearest = 5;
      for (const entry of entries) {
        visit(frame, entry, (row) => {
          const { left, width } = box(frame, row);
          const distance = x < left ? left - x : Math.max(0, x - left - width);
          if (distance < nearest) [best, nearest] = [row, distance];
        });
      }
      return best === null ? null : describeOperation(model, best);
    },
  };
}

function describeOperation(model, row) {
  const called = model.call[row];
  const never = model.took[row] < 0;
  const meaning = ["ok: it took effect", "fail: it certainly had no effect", "unknown (info): it may take effect at any later time"];
  return {
    title: labelOf(model, row, true),
    lines: [
      ["outcome", meaning[model.outcome[row]]],
      ["process", textOf(model, "process", row)],
      ["function", textOf(model, "f", row)],
      ["key", textOf(model, "key", row)],
      ["value", textOf(model, "value", row)],
      ["result", textOf(model, "result", row)],
      ["error", textOf(model, "error", row)],
      ["replica", textOf(model, "replica", row)],
      ["called", formatTime(called, 1)],
      [model.outcome[row] === 2 ? "client gave up" : "returned", never ? "never" : formatTime(model.ended[row], 1)],
      ["duration", never || !model.hasTimes ? null : formatDuration(model.took[row])],
      ["event", `index ${model.index[row]} in ${model.file}`],
    ],
  };
}
