// Ranked tables by ad, country, region, device and format. A click on a row filters the whole view.

import {changed, link} from "./address.js";
import {reportCsv} from "./csv.js";
import {card, h, problem} from "./dom.js";
import {hasImpressions, METRICS} from "./metrics.js";
import {DIMENSIONS} from "./question.js";
import {loadRegions} from "./regions.js";
import {download} from "./requests.js";

/** @import {Question} from "./question.js" */

const TITLES = {ad: "Ads", country: "Countries", region: "Regions", device: "Devices", format: "Formats"};
const ROWS_FIRST = 7;
const ROWS_MAX = 100;

/** @param {Question} question */
export const rankings = async (question) =>
  h("div.rankings", {id: "rankings"}, await Promise.all(Object.entries(TITLES).map(async ([key, title]) => {
    const dimensions = DIMENSIONS[key].field;
    const {from, last} = question.period;
    const csv = download(() => reportCsv(question, {dimensions}), `${title.toLowerCase()}-${from}-${last}.csv`, "CSV", {"aria-label": `${title} as CSV`});
    return card(`by-${key}`, title, csv, await ranking(question, key, title, dimensions).catch(problem));
  })));

/** @param {Question} question @param {string} key @param {string} title @param {string} dimensions */
async function ranking({asked, metric: chosen, report}, key, title, dimensions) {
  const metric = chosen.needsImpressions && key !== "ad" ? METRICS.clicks : chosen;
  // A share or an average would rank rows with a single click first. A total without spend has several currencies.
  const isComparable = metric.sort && (!metric.amount || (await report({})).rows[0]?.spend);
  const ranked = isComparable ? metric : METRICS.clicks;
  const {rows, next} = await report({dimensions, sort: ranked.sort ?? "", limit: String(ROWS_MAX)});
  if (!rows.length) return h("p.note", {}, "No clicks.");
  await loadRegions(rows);
  const {field, name} = DIMENSIONS[key];
  const columns = [METRICS.clicks, metric !== METRICS.clicks ? metric : hasImpressions(rows) ? METRICS.ctr : METRICS.spend];
  const more = asked.getAll("more");
  const isLong = more.includes(key);
  const most = ranked.value(rows[0]) || 1;
  return [
    h("table.ranked", {"aria-label": title},
      h("thead", {}, h("tr", {}, h("th", {scope: "col"}, DIMENSIONS[key].title), columns.map(({title}) => h("th.n", {scope: "col"}, title)))),
      h("tbody", {}, rows.slice(0, isLong ? ROWS_MAX : ROWS_FIRST).map((row) => {
        const value = row[field] ?? "";
        const country = key === "region" ? row.country : null;
        return h("tr", {},
          h("th", {scope: "row", style: `--share: ${(100 * (ranked.value(row) ?? 0)) / most}%`},
            link(changed({[key]: value, ...(country && {country})}), {"data-filter": `${key}:${value}`},
              name(value, country), country && h("span.note", {}, ` · ${DIMENSIONS.country.name(country)}`))),
          columns.map((column) => h("td.n", {}, column.text(row))));
      }))),
    rows.length > ROWS_FIRST && h("p.note.small", {}, isLong && next && `The first ${ROWS_MAX}; the CSV has more. `,
      link(changed({more: isLong ? more.filter((other) => other !== key) : [...more, key]}), {}, `${isLong ? "Fewer" : "More"} ${title.toLowerCase()}`)),
  ];
}
