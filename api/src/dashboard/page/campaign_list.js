// All campaigns by name, with their figures of the period and their budgets now.

import {changed, go, link, opened, searched, searchField} from "./address.js";
import {reportCsv} from "./csv.js";
import {gauge, leftOf, paceOf, stateOf} from "./delivery.js";
import {card, h} from "./dom.js";
import {hasImpressions, METRICS, NONE, textOf, units} from "./metrics.js";
import {download, readAll} from "./requests.js";
import {count, money} from "./words.js";

/** @import {Budget, Money, Row} from "./types.js" */
/** @import {Question} from "./question.js" */
/** @typedef {{id: string, name: string, budget?: Budget, row?: Row, left?: Money}} Entry */
/** @typedef {{title: string, isText?: boolean, needsImpressions?: boolean, isMoney?: boolean, value: (entry: Entry) => string | number | null | undefined, cell: (entry: Entry) => import("./dom.js").Child[]}} Column */

const ROWS_FIRST = 10;
const ROWS_MAX = 1_000;

/** @param {import("./metrics.js").Metric} metric @returns {Column} */
const figure = (metric) => ({
  title: metric.title, needsImpressions: metric.needsImpressions, isMoney: Boolean(metric.amount),
  value: ({row}) => row && metric.value(row), cell: ({row}) => [textOf(metric, row)],
});

/** @type {Record<string, Column>} */
const COLUMNS = {
  name: {title: "Campaign", isText: true, value: ({name}) => name, cell: ({id, name}) => [link(changed({campaign: id}), {"data-filter": `campaign:${id}`}, name)]},
  state: {title: "State", isText: true, value: ({budget}) => budget && stateOf(budget).label, cell: ({budget}) => [budget ? stateOf(budget).pill : "No terms"]},
  impressions: figure(METRICS.impressions),
  clicks: figure(METRICS.clicks),
  ctr: figure(METRICS.ctr),
  spend: figure(METRICS.spend),
  billed: figure(METRICS.billed),
  left: {title: "Budget left", isMoney: true, value: ({left}) => units(left), cell: ({budget, left}) => (budget && left ? [money(left), gauge(left, budget.budget)] : [NONE])},
  pace: {title: "Pace today", value: ({budget}) => budget && paceOf(budget).value, cell: ({budget}) => [budget ? paceOf(budget).text : NONE]},
};

/** @param {{advertiser: string | null}} question @returns {Promise<{items: Budget[], isCut: boolean}>} */
export const budgetsOf = ({advertiser}) =>
  readAll(`/v1/budget/campaigns?limit=1000${advertiser ? `&advertiser_id=${encodeURIComponent(advertiser)}` : ""}`);

/** @param {Question} question */
async function entriesOf(question) {
  const [budgets, report] = await Promise.all([budgetsOf(question), question.report({dimensions: "campaign", sort: "clicks", limit: "10000"})]);
  /** @type {Map<string, Entry>} */
  const entries = new Map(budgets.items.map((budget) => {
    const id = budget.campaign_id;
    return [id, {id, name: budget.name || id, budget, left: leftOf(budget)}];
  }));
  for (const row of report.rows) {
    const id = row.campaign ?? "";
    entries.set(id, {id, name: row.campaign_name || id, ...entries.get(id), row});
  }
  return {all: [...entries.values()].filter(({id}) => !question.campaign || id === question.campaign), isCut: budgets.isCut || report.next};
}

/** @param {Question} question */
export async function campaignList(question) {
  const {asked, period} = question;
  const {all, isCut} = await entriesOf(question);
  const matches = searched();
  const sort = Object.keys(COLUMNS).find((key) => key === asked.get("sort")) ?? "clicks";
  const isReversed = asked.has("reversed");
  const isAscending = Boolean(COLUMNS[sort].isText) !== isReversed;
  const found = sorted(all.filter(({id, name}) => matches(name, id)), COLUMNS[sort], isAscending);
  const more = asked.getAll("more");
  const isLong = more.includes("campaign");
  const shown = found.slice(0, isLong ? ROWS_MAX : ROWS_FIRST);
  const tools = h("div.tools", {},
    searchField("Search campaigns"),
    download(() => reportCsv(question, {dimensions: "campaign"}), `campaigns-${period.from}-${period.last}.csv`, "CSV", {"aria-label": "Campaigns as CSV"}));
  const isReported = hasImpressions(all.map(({row}) => row));
  const columns = Object.entries(COLUMNS).filter(([, {needsImpressions}]) => isReported || !needsImpressions);
  const heads = columns.map(([key, {title, isText}]) =>
    h(isText ? "th" : "th.n", {scope: "col", "aria-sort": key === sort && (isAscending ? "ascending" : "descending")},
      link(changed({sort: key, reversed: key === sort && !isReversed ? "1" : null}), {}, title)));
  return card("campaign-list", "Campaigns", tools,
    shown.length > 0 && h("table.campaigns", {"aria-label": "Campaigns"},
      h("thead", {}, h("tr", {}, heads, h("th.n", {scope: "col"}, "Compare"), h("th", {scope: "col"}, h("span.unseen", {}, "Details")))),
      h("tbody", {}, shown.map((entry) => line(entry, columns.map(([, column]) => column), question)))),
    h("p.note.small", {},
      h("span", {role: "status"}, !all.length ? "There are no campaigns yet. An operator creates them." : !found.length ? "No campaign has such a name."
        : shown.length < all.length && `${count(shown.length)} of ${count(found.length)} campaigns. `),
      isCut && "The list is incomplete: choose an advertiser. ",
      found.length > ROWS_FIRST && link(changed({more: isLong ? more.filter((key) => key !== "campaign") : [...more, "campaign"]}), {},
        isLong ? "Fewer campaigns" : "More campaigns")));
}

/** Entries without a value come last, and amounts are ranked within their currency. @param {Entry[]} entries @param {Column} column @param {boolean} isAscending */
function sorted(entries, column, isAscending) {
  const texts = new Intl.Collator("en", {numeric: true}).compare;
  const currencyOf = (/** @type {Entry} */ {budget, row}) => (column.isMoney && (budget?.budget ?? row?.spend)?.currency) || "";
  return entries.map((entry) => ({entry, value: column.value(entry)})).sort((a, b) => {
    const order = a.value == null || b.value == null ? Number(a.value == null) - Number(b.value == null)
      : texts(currencyOf(a.entry), currencyOf(b.entry)) || (isAscending ? 1 : -1) * (column.isText ? texts(String(a.value), String(b.value)) : Number(a.value) - Number(b.value));
    return order || texts(a.entry.name, b.entry.name);
  }).map(({entry}) => entry);
}

/** @param {Entry} entry @param {Column[]} columns @param {Question} question */
function line(entry, columns, {compared, canCompareMore, campaign}) {
  const {id, name, budget} = entry;
  const checked = compared.includes(id);
  const onchange = () => {
    const others = new URLSearchParams(location.search).getAll("compare").filter((other) => other !== id);
    go(changed({compare: checked ? others : [...others, id]}));
  };
  return h("tr", {},
    columns.map(({title, isText, cell}, column) =>
      (column ? h(isText ? "td" : "td.n", {"data-label": title}, cell(entry)) : h("th", {scope: "row"}, cell(entry)))),
    h("td.n", {"data-label": "Compare"},
      h("input", {type: "checkbox", "aria-label": `Compare ${name}`, checked, disabled: Boolean(campaign) || !(checked || canCompareMore), onchange})),
    h("td.n", {}, budget && link(opened("campaign", {campaign: id}), {"aria-label": `Details of ${name}`}, "Details")));
}
