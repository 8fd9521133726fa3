// Which campaigns and ads earned the conversions of a period: the models side by side, and the most common paths.

import {choice} from "./address.js";
import {date, dates, plus} from "./calendar.js";
import {allRows, csv} from "./csv.js";
import {button, card, facts, grid, h, problem} from "./dom.js";
import {openForm, wholeNumber} from "./form.js";
import {NONE, percent, units} from "./metrics.js";
import {questionOf} from "./question.js";
import {download, read} from "./requests.js";
import {advertiserChoice, advertiserNames, dateFields, periodChoices} from "./toolbar.js";
import {count, money} from "./words.js";

/** @import {Money, Session, View} from "./types.js" */
/** @import {Question} from "./question.js" */
/**
 * @typedef {{conversions: number, value: Money[]}} Total
 * @typedef {Total & {model: string, campaign_id: string, campaign_name: string | null, ad_id: string | null, cost: Money | null,
 *   cost_per_conversion: Money | null, return_on_spend: number | null}} Credit
 * @typedef {{rows: Credit[], next: string | null, goals: string[], total: Total, attributed: Total, unattributed: Total,
 *   matched_share: number | null, window_days: number | null, state: string, watermark: string | null}} Answer
 */

const ROWS_MAX = 200;
const MODELS = {first: "First click", last: "Last click", linear: "Linear", time_decay: "Time decay", markov: "Data-driven"};
const decimal = new Intl.NumberFormat("en", {minimumFractionDigits: 2, maximumFractionDigits: 2}).format;
const amounts = (/** @type {Money[]} */ value) => value.map((one) => money(one)).join(" + ") || NONE;

/** `size` is for the length of a bar. @type {Record<string, {title: string, text: (row: Credit) => string, size: (row: Credit) => number | null}>} */
const FIGURES = {
  conversions: {title: "Conversions", text: (row) => decimal(row.conversions), size: (row) => row.conversions},
  value: {title: "Value", text: (row) => amounts(row.value), size: (row) => units(row.value.find((one) => one.currency === row.cost?.currency))},
  cost: {
    title: "Cost per conversion", size: (row) => units(row.cost_per_conversion),
    text: (row) => (row.cost_per_conversion ? money(row.cost_per_conversion) : NONE),
  },
  return: {
    title: "Return on spend", size: (row) => row.return_on_spend,
    text: (row) => (row.return_on_spend == null ? NONE : `${decimal(row.return_on_spend)}×`),
  },
};

/** @param {Session} session @returns {Promise<View>} */
export async function attribution(session) {
  const question = questionOf(session);
  const {advertiser, period} = question;
  const [names, {goals, parts}] = await Promise.all([
    advertiserNames(),
    advertiser ? figures(session, question, advertiser).catch((error) => ({goals: [], parts: [problem(error)]}))
      : {goals: [], parts: [h("p.nothing", {}, "Choose an advertiser to see its conversions.")]},
  ]);
  return {
    title: "Conversions",
    parts: [
      h("div.head.top", {}, h("div", {}, h("h2", {}, "Conversions"), h("p.note", {}, `${dates(period.from, period.last)}, by days in UTC`)),
        h("div.tools", {}, advertiserChoice(session, names, advertiser), periodChoices(session, question)[0], goalChoice(question, goals))),
      dateFields(question), ...parts,
    ],
  };
}

/** A chosen goal stays in a period that lacks it, so that it can be cleared. @param {Question} question @param {string[]} goals */
function goalChoice({asked}, goals) {
  const chosen = asked.get("goal") ?? "";
  const options = [...new Set([...goals, chosen])].filter(Boolean).map((goal) => [goal, goal]);
  return options.length > 0 && choice("Goal", [["", "All goals"], ...options], chosen, (goal) => ({goal: goal || null}));
}

/** @param {Session} session @param {Question} question @param {string} advertiser_id */
async function figures(session, question, advertiser_id) {
  const range = new URLSearchParams({advertiser_id, from: question.period.from, to: question.period.to});
  const goal = question.asked.get("goal");
  if (goal) range.set("goal", goal);
  const path = `/v1/attribution?${range}&model=all&dimensions=${question.asked.has("ads") ? "campaign,ad" : "campaign"}`;
  const setting = `/v1/advertisers/${encodeURIComponent(advertiser_id)}/attribution`;
  /** @type {[Answer, {items: Parameters<typeof pathsCard>[0]}, {window_days: number}]} */
  const [answer, {items}, {window_days}] = await Promise.all([read(`${path}&limit=10000`), read(`/v1/attribution/paths?${range}`), read(setting)]);
  const {total, attributed, unattributed, matched_share, watermark} = answer;
  const pending = answer.state === "open" && h("p.note.small", {}, "Conversions are attributed once a night. ",
    watermark && `These figures end with ${date(plus(watermark, -1))}.`);
  const figure = (/** @type {string} */ text, rest = "") => h("p.amount", {}, h("strong", {}, text), rest);
  const parts = [
    h("div.thirds", {id: "totals"},
      card("conversions", goal ? "Conversions of this goal" : "All conversions", null, figure(count(total.conversions)),
        facts([["Value", amounts(total.value)], ["Value after a click", amounts(attributed.value)]]), pending),
      card("matched", "Found a click", null, figure(matched_share == null ? NONE : percent(matched_share)), bar(matched_share, 1),
        facts([["Attributed", count(attributed.conversions)], ["Unattributed", count(unattributed.conversions)]])),
      card("window", "Window", windowChoice(session, setting, window_days), figure(String(window_days), window_days === 1 ? " day" : " days"),
        h("p.note.small", {}, "A valid click earns credit for the conversions that follow within this time. ",
          (answer.window_days ?? window_days) !== window_days && "The next nightly run applies the new window to these figures."))),
    ...(total.conversions ? [modelsCard(question, answer, path), pathsCard(items, attributed.conversions)]
      : [h("p.nothing", {}, "No conversions in this period. Your shop sends them to ", h("code", {}, "POST /v1/conversions"), ", with a key from your operator.")]),
  ];
  return {goals: answer.goals, parts};
}

/** @param {number | null} part @param {number} whole */
const bar = (part, whole) => h("span.gauge", {style: `--share: ${(100 * (part ?? 0)) / (whole || 1)}%`});

/** @param {Session} session @param {string} path @param {number} chosen */
function windowChoice({operations}, path, chosen) {
  const edit = () => openForm({
    title: "Attribution window",
    fields: [{name: "window_days", label: "Days of the window", value: String(chosen), required: true, hint: "From 1 to 30.", read: wholeNumber}],
    save: ({values, request}) => request("PUT", path, values),
  });
  return operations.includes("put_attribution_window") && button("Change", edit, {class: "quiet", "aria-label": "Change the window"});
}

/** The lines of each model sum to all conversions. @param {string} path @param {Total} unattributed */
async function creditsCsv(path, unattributed) {
  const rest = Object.keys(MODELS).map((model) => ({...unattributed, model, campaign_name: "(unattributed)"}));
  /** @type {Credit[]} */
  const rows = [...await allRows(path), ...(unattributed.conversions ? rest : [])];
  const byAd = rows.some(({ad_id}) => ad_id);
  return csv([
    ["Campaign", ...(byAd ? ["Ad"] : []), "Model", "Conversions", "Value", "Cost", "Currency"],
    ...rows.flatMap(({campaign_id, campaign_name, ad_id, model, conversions, value, cost}) => {
      // Value in another currency than the cost gets a line of its own.
      const currencies = [...new Set([cost, ...value].flatMap((amount) => amount?.currency ?? []))];
      return (currencies.length ? currencies : [""]).map((currency, index) => [
        campaign_name ?? campaign_id, ...(byAd ? [ad_id] : []), Reflect.get(MODELS, model), index ? null : conversions,
        value.find((one) => one.currency === currency), index ? null : cost, currency,
      ]);
    }),
  ]);
}

/** @param {Question} question @param {Answer} answer @param {string} path */
function modelsCard({asked, period}, {rows, next, unattributed}, path) {
  const [name, {title, text, size}] = Object.entries(FIGURES).find(([name]) => name === asked.get("figure")) ?? ["conversions", FIGURES.conversions];
  /** @type {Map<string, Credit[]>} */
  const groups = new Map();
  for (const row of rows) {
    const key = JSON.stringify([row.campaign_id, row.ad_id]);
    groups.set(key, [...groups.get(key) ?? [], row]);
  }
  const earned = (/** @type {Credit[]} */ group) => group.reduce((sum, row) => sum + row.conversions, 0);
  const shown = [...groups.values()].sort((a, b) => earned(b) - earned(a)).slice(0, ROWS_MAX);
  // Amounts of different currencies share no scale.
  const scaleOf = (/** @type {Credit} */ row) => (["value", "cost"].includes(name) ? row.cost?.currency : "");
  const most = (/** @type {Credit} */ own) => Math.max(...shown.flat().filter((row) => scaleOf(row) === scaleOf(own)).map((row) => size(row) ?? 0));
  const lines = shown.map((group) => {
    const [{campaign_id, campaign_name, ad_id, cost}] = group;
    const cells = Object.keys(MODELS).map((model) => group.find((row) => row.model === model))
      .map((row) => (row ? h("span", {}, text(row), bar(size(row), most(row))) : NONE));
    return [h("span", {}, ad_id, h(ad_id ? "span.note" : "span", {}, ad_id && " · ", campaign_name ?? campaign_id)), cost ? money(cost) : NONE, ...cells];
  });
  const tools = h("div.tools", {},
    choice("Figure", Object.entries(FIGURES).map(([name, {title}]) => [name, title]), name, (figure) => ({figure})),
    choice("Rows", [["", "By campaign"], ["1", "By ad"]], asked.has("ads") ? "1" : "", (ads) => ({ads: ads || null})),
    download(() => creditsCsv(path, unattributed), `conversions-${period.from}-${period.last}.csv`, "Download CSV", {class: "button"}));
  return card("models", `${title} by model`, tools,
    grid("Models", [asked.has("ads") ? "Ad" : "Campaign", "#Cost", ...Object.values(MODELS).map((model) => `#${model}`)], lines),
    h("p.note.small", {}, (next || groups.size > ROWS_MAX) && "Not all rows are shown; the API has them all. ",
      "First and last click give a conversion to one click. Linear shares it equally, and time decay favours recent clicks. ",
      "Data-driven (Markov) asks how many conversions would be lost without each ad."));
}

/** @param {{path: {campaign_id: string, campaign_name: string | null}[], conversions: number}[]} items @param {number} attributed */
const pathsCard = (items, attributed) => items.length > 0 && card("paths", "Most common paths", null,
  grid("Paths", ["Campaigns, in the order of the clicks", "#Conversions", "#Share"], items.map(({path, conversions}) => [
    path.map((step) => step.campaign_name ?? step.campaign_id).join(" → "), count(conversions), percent(conversions / attributed),
  ])));
