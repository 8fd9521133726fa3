// CSV files for people: local dates, names, amounts in units, few columns. The API's own CSV is for programs.

import {localTime} from "./calendar.js";
import {hasImpressions} from "./metrics.js";
import {DIMENSIONS} from "./question.js";
import {loadRegions} from "./regions.js";
import {readAll} from "./requests.js";
import {decimalOf} from "./words.js";

/** @import {Money, Row} from "./types.js" */
/** @typedef {string | number | Money | null | undefined} Cell */

/** A spreadsheet would run a text that begins like a formula. @param {Cell} value */
function cell(value) {
  if (typeof value !== "string") return typeof value === "number" ? String(value) : decimalOf(value);
  const text = /^(\s*[=+\-@]|[\t\r\n])/.test(value) ? `'${value}` : value;
  // Where spreadsheets split at semicolons, they ignore the quotes around a later field.
  const safe = text.replace(/([;\t\r\n]["\s]*)(?=[=+\-@])/g, "$1'");
  return /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** The byte order mark makes Excel read UTF-8. @param {Cell[][]} lines */
export const csv = (lines) => new Blob(["\ufeff", ...lines.map((line) => `${line.map(cell).join(",")}\r\n`)], {type: "text/csv"});

/** A file is whole, or it is not made. @param {string} path with a query */
export async function allRows(path) {
  const {items, isCut} = await readAll(`${path}&limit=10000`);
  if (isCut) throw new Error("it has too many rows. Choose a filter or an advertiser, or use the API");
  return items;
}

/** @param {import("./question.js").Question} question @param {Record<string, string>} more @param {Record<string, string>} [whose] */
export async function reportCsv({path, period: {zone}}, more, whose) {
  /** @type {Row[]} */
  const rows = await allRows(path(more, whose));
  await loadRegions(rows);
  const {granularity: step, dimensions = ""} = more;
  const local = localTime(zone);
  /** @type {[string, (row: Row) => Cell][]} */
  const columns = [];
  if (step) columns.push([`${step === "hour" ? "Hour" : step === "day" ? "Day" : "From"} (${zone})`, (row) => local(row.start).slice(0, step === "hour" ? 16 : 10)]);
  else rows.sort((a, b) => b.clicks - a.clicks);
  if (dimensions === "campaign") columns.push(["Campaign", (row) => row.campaign_name || row.campaign]);
  for (const {title, field, name} of Object.values(DIMENSIONS)) {
    if (dimensions.split(",").includes(field)) columns.push([title, (row) => name(row[field] ?? "", row.country)]);
  }
  columns.push(["Clicks", (row) => row.clicks], ["Invalid clicks", (row) => row.invalid_clicks], ["Spend", (row) => row.spend],
    ["Billed", (row) => row.billed], ["Currency", (row) => (row.spend ?? row.billed)?.currency]);
  if (hasImpressions(rows)) columns.push(["Impressions", (row) => row.impressions], ["CTR", (row) => row.ctr && Number(row.ctr.toFixed(6))],
    ["CTR coverage", (row) => row.ctr_coverage && Number(row.ctr_coverage.toFixed(6))]);
  return csv([columns.map(([title]) => title), ...rows.map((row) => columns.map(([, of]) => of(row)))]);
}
