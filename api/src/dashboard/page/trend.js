// Lines over time, and the same numbers as a table. What may still change is dashed.
// The drawing stretches with its box and the labels are HTML, so nothing is measured.

import {grid, h} from "./dom.js";

/** @typedef {{value: number | null, text: string, mayChange: boolean}} Point a null value is a gap */
/** @typedef {{name: string, points: Point[]}} Series */

const LABELS_MAX = 8;
const MARKS_MAX = 5;

/**
 * @param {string} title
 * @param {{label: string, title: string, marks?: {kind: string, text: string}[]}[]} steps
 * @param {Series[]} all each with a point for every step
 * @param {(value: number) => string} tick
 * @param {{name: string, value: number}} [limit] a level to draw across
 */
export function trend(title, steps, all, tick, limit) {
  const points = all.flatMap((series) => series.points);
  const values = [0, limit?.value ?? 0, ...points.map((point) => point.value ?? 0)];
  const levels = scale(Math.min(...values), Math.max(...values), values.every(Number.isInteger));
  const [bottom, top] = [levels[0], levels[levels.length - 1]];
  const x = (/** @type {number} */ index) => +((100 * (index + 0.5)) / steps.length).toFixed(3);
  const y = (/** @type {number} */ value) => +((100 * (top - value)) / (top - bottom)).toFixed(3);
  const every = Math.ceil(steps.length / LABELS_MAX);
  const isOpen = points.some((point) => point.value != null && point.mayChange);
  return h("figure", {id: "chart"},
    h("div.plot", {role: "img", "aria-label": `${title}. The table below has the same numbers.`},
      levels.map((level) => h("span.level", {style: `top: ${y(level)}%`}, h("span", {}, tick(level)))),
      limit && h("span.level.limit", {style: `top: ${y(limit.value)}%`}, h("span", {}, limit.name)),
      h("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none"},
        all.flatMap((series, number) => lines(series.points, number, all.length === 1, x, y))),
      h("div.steps", {}, steps.map((step, index) => h(index < steps.length / 2 ? "div" : "div.late", {},
        index % every === 0 && h(index % (2 * every) ? "span.when.odd" : "span.when", {}, step.label),
        all.map(({points}, number) => points[index].value != null && h(`i.s${number}`, {style: `top: ${y(points[index].value)}%`})),
        step.marks?.[0] && h("span.anomaly", {}, [...new Set(step.marks.map(({kind}) => (kind === "spike" ? "▲" : "▼")))].join("")),
        h("p.tip", {}, h("b", {}, step.title), step.marks?.slice(0, MARKS_MAX).map(({text}) => h("span.worse", {}, text)), all.map(({name, points}, number) =>
          h(`span.key.s${number}`, {}, `${name}: ${points[index].text}`))))))),
    h("ul.legend", {},
      all.length > 1 && all.map(({name}, number) => h(`li.key.s${number}`, {}, name)),
      isOpen && h("li.key.dashed", {}, "may still change")),
    h("details", {}, h("summary", {}, "The same as a table"),
      grid(title, ["From", ...all.map(({name}) => `#${name}`)], steps.map((step, index) => [
        step.title, ...all.map(({points}) => `${points[index].text}${points[index].mayChange ? " so far" : ""}`),
      ]))));
}

/** Round levels that enclose the values. @param {number} least @param {number} most @param {boolean} isWhole */
function scale(least, most, isWhole) {
  const span = most - least || 1;
  const power = 10 ** Math.floor(Math.log10(span));
  const round = [0.2, 0.5, 1, 2].map((part) => part * power).find((size) => span / size <= 5) ?? 5 * power;
  const size = isWhole ? Math.max(1, round) : round;
  const first = Math.floor(least / size);
  return Array.from({length: Math.ceil((least + span) / size) - first + 1}, (_, index) => (first + index) * size);
}

/**
 * @param {Point[]} points @param {number} number @param {boolean} isFilled
 * @param {(index: number) => number} x @param {(value: number) => number} y
 */
function lines(points, number, isFilled, x, y) {
  const paths = {area: "", firm: "", loose: "", dot: ""};
  let previous = "";
  points.forEach(({value, mayChange}, index) => {
    const before = points[index - 1]?.value;
    const kind = mayChange ? "loose" : "firm";
    if (value == null) return;
    const here = `${x(index)} ${y(value)}`;
    if (before == null) {
      // A line of no length, which its round ends make a dot.
      paths.dot += points[index + 1]?.value == null ? `M${here}h0` : "";
      previous = "";
      return;
    }
    const start = `M${x(index - 1)} ${y(before)}`;
    paths[kind] += `${kind === previous ? "" : start}L${here}`;
    if (isFilled && !mayChange) paths.area += `${start}L${here}V${y(0)}H${x(index - 1)}Z`;
    previous = kind;
  });
  return Object.entries(paths).map(([kind, d]) => h(`path.${kind}.s${number}`, {d}));
}
