// Bars over time, and the same numbers as a table. How final a bar is shows in its outline, not in its colour alone.

import {fill, table} from "./table.js";
import {count, element, short} from "./words.js";

const HEIGHT = 190;
const TOP = 18;
const BOTTOM = 22;
const STATES = [["final", "final"], ["fired", "may still be corrected"], ["open", "not over yet"]];

function shape(name, attributes, text) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  if (text != null) made.textContent = text;
  return made;
}

// 1, 2 or 5 times a power of ten, so that the lines of the scale have round numbers.
function step(most) {
  const power = 10 ** Math.floor(Math.log10(Math.max(most, 1)));
  return Math.max(1, [0.2, 0.5, 1, 2].map((part) => part * power).find((size) => most / size <= 4) ?? 5 * power);
}

// Puts a chart into `place`. Returns the function that draws points {label, clicks, state, row, anomaly} under a title.
// A point without a row is not in the table.
export function barChart(place, heads) {
  const figure = element("figure");
  const caption = element("figcaption");
  const drawing = shape("svg", {role: "img"});
  const legend = element("ul", null, {class: "legend"});
  for (const [state, meaning] of STATES) {
    const item = element("li");
    const sample = shape("svg", {viewBox: "0 0 14 14", "aria-hidden": "true"});
    sample.append(shape("rect", {x: 1, y: 1, width: 12, height: 12, class: state}));
    item.append(sample, meaning);
    legend.append(item);
  }
  figure.append(caption, drawing, legend);
  const details = element("details");
  const [twin, rows] = table("", heads);
  details.append(element("summary", "The same as a table"), twin);
  place.replaceChildren(figure, details);

  let points = [];
  let drawn = "";
  const draw = () => {
    const width = Math.max(place.clientWidth, 240);
    const now = JSON.stringify([width, points]);
    if (now === drawn) return;
    drawn = now;
    drawing.setAttribute("viewBox", `0 0 ${width} ${HEIGHT}`);
    drawing.replaceChildren(...bars(points, width));
  };
  new ResizeObserver(draw).observe(place);
  return (title, newPoints) => {
    points = newPoints;
    if (caption.textContent !== title) {
      caption.textContent = title;
      twin.caption.textContent = title;
    }
    drawing.setAttribute("aria-label", `${title}. The table below has the same numbers.`);
    fill(rows, points.map((point) => point.row).filter(Boolean));
    draw();
  };
}

function bars(points, width) {
  const most = Math.max(1, ...points.map((point) => point.clicks ?? 0));
  const size = step(most);
  const top = Math.ceil(most / size) * size;
  const left = 12 + 7 * short(top).length;
  const y = (clicks) => TOP + (HEIGHT - TOP - BOTTOM) * (1 - clicks / top);
  const made = [];
  for (let line = 0; line <= top; line += size) {
    made.push(shape("line", {x1: left, x2: width, y1: y(line), y2: y(line)}));
    made.push(shape("text", {x: left - 8, y: y(line) + 4, "text-anchor": "end"}, short(line)));
  }
  const room = (width - left) / Math.max(points.length, 1);
  const labelled = Math.ceil(56 / room);
  points.forEach((point, index) => {
    const x = left + index * room + room * 0.12;
    const bar = shape("rect", {
      x, y: y(point.clicks ?? 0), width: room * 0.76, height: y(0) - y(point.clicks ?? 0), class: point.state,
    });
    bar.append(shape("title", {}, `${point.label}: ${count(point.clicks)} clicks`));
    made.push(bar);
    if (point.anomaly) {
      const mark = shape("text", {x: x + room * 0.38, y: TOP - 6, "text-anchor": "middle"}, point.anomaly.kind === "spike" ? "▲" : "▼");
      mark.append(shape("title", {}, point.anomaly.summary));
      made.push(mark);
    }
    if ((points.length - 1 - index) % labelled === 0) {
      made.push(shape("text", {x: x + room * 0.38, y: HEIGHT - 5, "text-anchor": "middle"}, point.label));
    }
  });
  return made;
}
