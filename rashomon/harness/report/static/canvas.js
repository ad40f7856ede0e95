// Helpers for drawing on canvases that share one time axis. Each canvas has a left margin for labels.
const RIGHT_MARGIN = 12;
const NARROW_WIDTH = 640;
const OUTCOMES = ["ok", "fail", "info"];
const OUTCOME_NAMES = ["ok", "fail", "unknown outcome"];
const SANS = '12px system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", "Noto Sans", Arial, sans-serif';
const SMALL = SANS.replace("12px", "11px");
const MONO = '11px ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace';
const COLORS = [
  "card", "ink", "soft", "line", "faint", "ok", "fail", "info", "info-faded", "on-ok", "on-fail", "on-info", "violation",
  "fault", "fault-band", "on-fault", "leader", "on-leader", "role", "on-role",
];

function readColors() {
  const style = getComputedStyle(document.documentElement);
  return Object.fromEntries(COLORS.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
}

// Clear the canvas and fit its size to the page and the screen. Returns its context and a frame, which converts time to pixels.
function prepare(canvas, height, view) {
  const width = canvas.clientWidth;
  const scale = window.devicePixelRatio || 1;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
    canvas.style.height = `${height}px`;
  }
  const context = canvas.getContext("2d");
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.clearRect(0, 0, width, height);
  context.textBaseline = "middle";
  return [context, makeFrame(width, height, view.from, view.to)];
}

function makeFrame(width, height, from, to) {
  const left = width < NARROW_WIDTH ? 64 : 84;
  const right = Math.max(left + 10, width - RIGHT_MARGIN);
  const pixels = (right - left) / (to - from);
  return {
    left, right, width, height, from, to,
    x: (time) => left + (time - from) * pixels,
    time: (x) => from + (x - left) / pixels,
    pixels,
  };
}

function clipped(context, frame, draw) {
  context.save();
  context.beginPath();
  context.rect(frame.left, 0, frame.right - frame.left, frame.height);
  context.clip();
  draw();
  context.restore();
}

// Truncate text to fit a width in pixels. Returns an empty string if fewer than two characters would fit.
function shorten(context, text, width) {
  if (width < 14) return "";
  if (context.measureText(text).width <= width) return text;
  let low = 0;
  let high = text.length;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if (context.measureText(`${text.slice(0, middle)}…`).width <= width) low = middle;
    else high = middle - 1;
  }
  return low < 2 ? "" : `${text.slice(0, low)}…`;
}

function drawLabelAtLeft(context, frame, colors, text, y, color = colors.ink) {
  context.font = SANS;
  context.fillStyle = color;
  context.textAlign = "right";
  context.fillText(shorten(context, text, frame.left - 12), frame.left - 8, y);
  context.textAlign = "left";
}

function hatch(context, x, y, width, height, color, gap = 5) {
  context.save();
  context.beginPath();
  context.rect(x, y, width, height);
  context.clip();
  context.strokeStyle = color;
  context.lineWidth = 1;
  context.beginPath();
  const first = x - height - ((x - height) % gap);
  for (let start = first; start < x + width; start += gap) {
    context.moveTo(start, y + height);
    context.lineTo(start + height, y);
  }
  context.stroke();
  context.restore();
}

function timeTicks(frame) {
  const spacing = (frame.to - frame.from) / Math.max(2, (frame.right - frame.left) / (frame.width < NARROW_WIDTH ? 55 : 110));
  const step = roundStep(Math.max(spacing, timeScale.hasTimes ? 0 : 1e6));
  const ticks = [];
  for (let time = Math.ceil(frame.from / step) * step; time <= frame.to; time += step) ticks.push(time);
  return [ticks, step];
}

// Draw the background of a plot: shading for faults and for the final reads, and a grid line at each tick.
function drawBackground(context, frame, colors, model) {
  clipped(context, frame, () => {
    context.fillStyle = colors["fault-band"];
    for (const fault of model.faults) {
      const to = fault.to ?? model.end;
      if (to < frame.from || fault.from > frame.to) continue;
      context.fillRect(frame.x(fault.from), 0, Math.max(1, (to - fault.from) * frame.pixels), frame.height);
    }
    if (model.finalReads !== null) {
      const x = frame.x(model.finalReads);
      context.fillStyle = colors.faint;
      context.fillRect(x, 0, frame.right - x, frame.height);
      context.strokeStyle = colors.soft;
      context.setLineDash([3, 3]);
      line(context, x, 0, x, frame.height);
      context.setLineDash([]);
    }
    context.strokeStyle = colors.line;
    for (const time of timeTicks(frame)[0]) line(context, frame.x(time), 0, frame.x(time), frame.height);
  });
}

// Hatch the parts of the run whose operations are not included in this page.
function drawUncovered(context, frame, colors, model) {
  if (!model.covered) return;
  for (const [from, to] of [[0, model.covered[0]], [model.covered[1], model.end]]) {
    const left = Math.max(frame.left, frame.x(from));
    const right = Math.min(frame.right, frame.x(to));
    if (right <= left) continue;
    hatch(context, left, 0, right - left, frame.height, colors.line, 8);
    context.font = SMALL;
    context.fillStyle = colors.soft;
    context.fillText(shorten(context, `too many operations for this page: see ${model.file}`, right - left - 12), left + 6, 10);
  }
}

function line(context, x0, y0, x1, y1) {
  context.lineWidth = 1;
  context.beginPath();
  context.moveTo(Math.round(x0) + 0.5, Math.round(y0) + (y0 === y1 ? 0.5 : 0));
  context.lineTo(Math.round(x1) + 0.5, Math.round(y1) + (y0 === y1 ? 0.5 : 0));
  context.stroke();
}
