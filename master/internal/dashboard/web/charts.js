// This module draws the charts. Times are in minutes since 1970, places in a plot from 0 to 100.

import { $, byteRate, bytes, clock, duration, el, rate } from "./text.js";

const idleEvery = 5; // an idle cluster records a sample only so often
const shortest = 10; // span of a chart

// parseSamples returns the values of day.json by minute, with the idle minutes between its samples.
function parseSamples(samples) {
  const minutes = new Map();
  let last;
  for (const [seconds, read, written, median, slow, operations, used] of samples) {
    const at = Math.floor(seconds / 60);
    if (at - last <= idleEvery) {
      for (let t = last + 1; t < at; t++) minutes.set(t, { read: 0, written: 0, operations: 0, used: minutes.get(last).used });
    }
    minutes.set(at, { read: read / 60, written: written / 60, operations: operations / 60, used, ...(operations > 0 && { median, slow }) });
    last = at;
  }
  return minutes;
}

// averages returns a number for each point of a span, null where the masters know none.
const averages = (minutes, { from, step, points }, field) => Array.from({ length: points }, (_, i) => {
  const values = Array.from({ length: step }, (_, back) => minutes.get(from + i * step - back)?.[field]).filter(v => v >= 0);
  return values.length ? values.reduce((a, b) => a + b) / values.length : null;
});

// A scale takes a chart's values. It returns round marks that enclose them, and a function for the height of a value.
const linear = base => values => {
  const least = Math.max(1, ...values.map(v => v / 4)), unit = base ** Math.floor(Math.log(least) / Math.log(base));
  const step = unit * [1, 2, 5, 10, 20, 50, 100, 200, base / 2, base].find(n => n * unit >= least);
  const count = Math.ceil(Math.max(step, ...values) / step);
  return { marks: Array.from({ length: count + 1 }, (_, i) => i * step), height: v => 100 * v / (count * step) };
};

function logarithmic(values) {
  const power = v => Math.log10(Math.max(v, 1000)), powers = values.length ? values.map(power) : [5];
  const low = Math.floor(Math.min(...powers)), range = Math.max(1, Math.max(...powers) - low);
  const step = Math.ceil(range / 4), count = Math.ceil(range / step);
  return { marks: Array.from({ length: count + 1 }, (_, i) => 10 ** (low + i * step)), height: v => 100 * (power(v) - low) / (count * step) };
}

// Each line has a field of parseSamples, and a name.
const charts = [
  { title: "Throughput", unit: byteRate, scale: linear(1024), lines: { read: "read", written: "written" } },
  { title: "Operations", unit: rate, scale: linear(1000), lines: { operations: "in all mounts" } },
  { title: "Latency", unit: duration, scale: logarithmic, lines: { median: "median", slow: "slowest 1 %" } },
  { title: "Disk space", unit: bytes, scale: linear(1024), lines: { used: "used" } },
];

// trace returns the path of a line with gaps, or of the area below it. One point alone is a dot.
const trace = (values, height, isArea) => values.map((v, i) => {
  if (v === null) return "";
  const x = (100 * i / (values.length - 1)).toFixed(2), y = (100 - height(v)).toFixed(2), has = j => (values[j] ?? null) !== null;
  return `${has(i - 1) ? "" : `M${x} ${isArea ? 100 : y}`}L${x} ${y}${isArea && !has(i + 1) ? "V100" : ""}`;
}).join("");

// alone keeps the values that have no neighbour, and so get no line.
const alone = values => values.map((v, i) => ((values[i - 1] ?? values[i + 1] ?? null) === null ? v : null));

// drawing makes an SVG of paths with a class each.
function drawing(paths) {
  const name = "http://www.w3.org/2000/svg", svg = document.createElementNS(name, "svg");
  const set = (e, values) => Object.entries(values).forEach(([key, value]) => e.setAttribute(key, value));
  set(svg, { viewBox: "0 0 100 100", preserveAspectRatio: "none" });
  for (const [style, d] of paths) set(svg.appendChild(document.createElementNS(name, "path")), { class: style, d });
  return svg;
}

function label(axis, place, text) {
  const e = el(`span.${axis}`, text);
  e.style[axis === "x" ? "left" : "bottom"] = `${place}%`;
  return e;
}

// timeLabels are a few round times of a span.
function timeLabels({ from, step, points }) {
  const length = (points - 1) * step, apart = [5, 10, 15, 30, 60, 120, 180, 360].find(n => 4 * n >= length);
  return Array.from({ length }, (_, i) => {
    const t = new Date((from + i) * 60000);
    return (t.getHours() * 60 + t.getMinutes()) % apart === 0 && label("x", 100 * i / length, clock(t));
  });
}

// chart makes a figure. Its legend has the newest values, or those under the pointer.
function chart({ title, unit, scale, lines: names }, minutes, span) {
  const lines = Object.entries(names).map(([field, name], i) => ({ name, tone: i ? "second" : "info", values: averages(minutes, span, field) }));
  const { marks, height } = scale(lines.flatMap(l => l.values).filter(v => v !== null)), last = span.points - 1;
  const svg = drawing([["grid", marks.map(m => `M0 ${100 - height(m)}H100`).join("")],
    ...(scale === logarithmic ? [] : lines.map(l => [`area ${l.tone}`, trace(l.values, height, true)])),
    ...lines.map(l => [l.tone, trace(l.values, height, false)]),
    ...lines.map(l => [`dot ${l.tone}`, trace(alone(l.values), height, false)]), ["quiet", ""]]);
  const plot = el("div.plot", svg, ...marks.map(m => label("y", height(m), m ? unit(m) : "0")), ...timeLabels(span));
  const caption = el("figcaption");
  const showPoint = (i, cursor) => {
    caption.replaceChildren(el("div.row", el("b", title), el("span.soft", `at ${clock((span.from + i * span.step) * 60000)}`)),
      el("div.legend.soft", ...lines.map(l => el("span", el(`i.${l.tone}`), `${l.name} `, el("b", l.values[i] === null ? "–" : unit(l.values[i]))))));
    svg.lastChild.setAttribute("d", cursor ? `M${100 * i / last} 0V100` : "");
  };
  plot.ariaHidden = "true";
  plot.onpointerleave = () => showPoint(last, false);
  plot.onpointerdown = plot.onpointermove = e => {
    const box = plot.getBoundingClientRect();
    showPoint(Math.min(last, Math.max(0, Math.round((e.clientX - box.left) / box.width * last))), true);
  };
  showPoint(last, false);
  return el("figure.card", caption, plot);
}

// showCharts draws the chosen range up to now, or the life of a cluster that is younger.
export function showCharts(samples, now) {
  $("day").hidden = samples.length === 0;
  if (samples.length === 0) return;
  const minutes = parseSamples(samples), newest = Math.max(...minutes.keys()), present = Math.floor(new Date(now) / 60000);
  const end = present - newest > idleEvery ? present : newest, life = end - Math.min(...minutes.keys());
  const length = Math.min($("range").minutes.value, Math.max(shortest, life)), step = Math.ceil(length / 144);
  const steps = Math.floor(length / step), span = { from: end - steps * step, step, points: steps + 1 };
  $("charts").replaceChildren(...charts.map(c => chart(c, minutes, span)));
  $("range").hidden = life <= 60;
  $("range").onchange = () => showCharts(samples, now);
}
