// The figures of a period with their changes, and the chart of one of them.

import {changed, choice, link} from "./address.js";
import {anomaliesOf} from "./anomalies.js";
import {dates, periodBefore, stepsOf} from "./calendar.js";
import {reportCsv} from "./csv.js";
import {grid, h, problem} from "./dom.js";
import {hasImpressions, mayChange, METRICS, NONE, percent, textOf, units} from "./metrics.js";
import {sum} from "./invoice_list.js";
import {download} from "./requests.js";
import {trend} from "./trend.js";
import {money} from "./words.js";

/** @import {Money, Report, Row} from "./types.js" */
/** @import {Metric} from "./metrics.js" */
/** @import {Question} from "./question.js" */

/**
 * @param {Question} question
 * @param {Promise<(id: string) => string>} names of campaigns
 * @param {Money | null} [dailyBudget]
 */
export async function summary(question, names, dailyBudget) {
  const {period, metric, compared, report} = question;
  const before = periodBefore(period);
  const [{rows: [now], late_click_days: late = []}, earlier, chart] = await Promise.all([
    report({}),
    // The period before may have expired. The note below the chart then says why no change is shown.
    report({from: before.from, to: before.to}).catch((/** @type {Error} */ error) => error),
    chartOf(question, names, dailyBudget).catch((error) => [problem(error)]),
  ]);
  const mixed = now && !now.spend ? await byCurrency(question).catch(() => new Map()) : new Map();
  const then = earlier instanceof Error ? undefined : earlier.rows[0];
  const csv = () => reportCsv(question, {granularity: period.step, ...(compared.length && {dimensions: "campaign"})},
    compared.length ? {campaign_ids: compared.join(",")} : undefined);
  const tiles = Object.entries(METRICS).filter(([, one]) => !one.needsImpressions || metric.needsImpressions || hasImpressions([now]));
  return h("section.card", {id: "summary", "aria-label": "Figures of the period"},
    h(tiles.length > 6 ? "div.tiles.eight" : "div.tiles", {}, tiles.map(([name, one]) =>
      link(changed({metric: name}), {"data-metric": name, "aria-current": one === metric && "true", title: one.meaning},
        h("span", {}, one.title), h(now && one.value(now) != null && mayChange(one, now) ? "strong.loose" : "strong", {}, mixed.get(one) ?? textOf(one, now)),
        !mixed.has(one) && change(one, now, then)))),
    h("div.head", {}, h("p.note", {}, metric.meaning), h("div.tools", {},
      choice("Step of the chart", period.steps.map((step) => [step, `By ${step}`]), period.step, (by) => ({by})),
      download(csv, `clicks-${period.from}-${period.last}.csv`, "Download CSV", {class: "button"}))),
    chart,
    late.length > 0 && h("p.note", {id: "late-clicks"},
      `Late clicks of ${dates(late[0], late[late.length - 1])} (UTC) are waiting to be billed, so these figures may still grow.`),
    h("p.note.small", {}, earlier instanceof Error ? `No comparison with ${before.title}: ${earlier.message}. `
      : then ? `Changes are from ${before.title}. ` : `No clicks to compare with in ${before.title}. `, notes(question, now)));
}

/** A total of several currencies has no amounts, but each campaign has one currency. @param {Question} question @returns {Promise<Map<Metric, string>>} */
async function byCurrency({report}) {
  const {rows, next} = await report({dimensions: "campaign", sort: "clicks", limit: "10000"});
  return new Map([METRICS.spend, METRICS.billed].flatMap((metric) => {
    const amounts = next ? [] : rows.flatMap((row) => metric.amount?.(row) ?? []).map((amount) => ({amount}));
    return amounts.length ? [[metric, sum(amounts, "amount")]] : [];
  }));
}

/** @param {Metric} metric @param {Row | undefined} now @param {Row | undefined} then */
function change(metric, now, then) {
  const [value, old] = [now ? metric.value(now) : metric.isZeroWithoutClicks ? 0 : null, then && metric.value(then)];
  // A period that is billed in part would seem to have fallen.
  if (metric === METRICS.billed && now?.spend && !now.billed_in_full) return h("small", {}, now.billed ? "so far" : "not billed yet");
  if (value == null || old == null || (!old && value)) return h("small", {}, "no comparison");
  const part = old && (value - old) / Math.abs(old);
  if (Math.abs(part) < 0.0005) return h("small", {}, "no change");
  return h(`small.${["worse", "", "better"][Math.sign(part) * metric.wanted + 1]}`, {},
    h("span", {"aria-hidden": "true"}, part > 0 ? "↑ " : "↓ "), h("span.unseen", {}, part > 0 ? "up " : "down "), percent(Math.abs(part)));
}

/** @param {Question} question @param {Row | undefined} now */
function notes({period}, now) {
  if (!now) return [];
  return [
    !now.spend && "Charts and rankings of amounts need campaigns with a price, all in one currency. ",
    Boolean(now.impressions) && now.ctr == null && "The CTR is unknown: the impressions of this period could not be matched with its clicks. ",
    now.ctr != null && now.ctr_coverage == null && "In so large a report, the CTR may include clicks of ads without impressions. ",
    now.ctr_coverage != null && now.ctr_coverage < 1 && `* The CTR counts only the ads and hours that have impressions. They have ${percent(Math.min(now.ctr_coverage, 0.99))} of all clicks. `,
    now.given_away && Boolean(units(now.given_away)) && `Clicks worth ${money(now.given_away)} were beyond a budget, and are free. `,
    ...(now.billed && period.zone !== "UTC" ? ["Invoices go by ", link(changed({zone: "UTC"}), {}, "days in UTC"), "."] : []),
  ];
}

/** @param {Question} question @param {Promise<(id: string) => string>} names @param {Money | null} [dailyBudget] */
async function chartOf({period, metric, compared, subject, report}, names, dailyBudget) {
  const subjects = compared.length ? compared.map((campaign_id) => ({campaign_id})) : [subject];
  const [nameOf, reports, totals] = await Promise.all([
    names, Promise.all(subjects.map((whose) => report({granularity: period.step}, whose))),
    Promise.all(compared.map((campaign_id) => report({}, {campaign_id}))),
  ]);
  const anomalies = await anomaliesOf(subjects, reports[0], period, nameOf);
  if (!reports.some(({rows}) => rows.length)) return [h("p.nothing", {}, "No clicks in this period. Choose another one, or fewer filters."), ...anomalies.list];
  if (new Set(totals.flatMap(({rows}) => (rows[0] && metric.amount?.(rows[0])?.currency) ?? [])).size > 1) {
    return [h("p.nothing", {}, "These campaigns have different currencies, so their amounts share no chart. ", link(changed({compare: null}), {}, "End the comparison"))];
  }
  const {steps, keyOf} = stepsOf(period, reports[0]);
  const present = steps.filter((step) => !step.isAhead).length - 1;
  const series = reports.map((/** @type {Report} */ {rows}, number) => {
    const known = new Map(rows.map((row) => [keyOf(row), row]));
    const points = steps.map(({key, isAhead}, index) => {
      const row = known.get(key);
      if (row) return {value: metric.value(row), text: metric.text(row), mayChange: metric.value(row) != null && mayChange(metric, row)};
      if (isAhead || !metric.isZeroWithoutClicks) return {value: null, text: NONE, mayChange: false};
      return {value: 0, text: "0", mayChange: period.isLive && index === present};
    });
    return {name: compared.length ? nameOf(compared[number]) : metric.title, points};
  });
  if (series.every(({points}) => points.every(({value}) => value == null))) {
    return [h("p.nothing", {}, metric === METRICS.billed ? "No day of this period is billed yet." : metric.needsImpressions
      ? "No impressions are known for this view. They have no country, region, device or format." : "This figure is not known for these clicks."), ...anomalies.list];
  }
  const hasLimit = dailyBudget && period.step === "day" && [METRICS.spend, METRICS.billed].includes(metric);
  const limit = hasLimit ? {name: `Daily budget now: ${money(dailyBudget)}`, value: units(dailyBudget) ?? 0} : undefined;
  const all = Object.values(METRICS).filter((one) => !one.needsImpressions || hasImpressions(totals.map(({rows}) => rows[0])));
  return [
    trend(`${metric.title} by ${period.step}`, anomalies.marked(steps), series, metric.tick, limit), ...anomalies.list,
    compared.length > 0 && h("div", {id: "comparison"},
      grid("Comparison", ["Compared", ...all.map(({title}) => `#${title}`)], compared.map((id, number) =>
        [h(`span.key.s${number}`, {}, nameOf(id)), ...all.map((one) => textOf(one, totals[number].rows[0]))])),
      h("p.note", {}, compared.length === 1 && "Tick another campaign to compare. ", link(changed({compare: null}), {}, "End the comparison"))),
  ];
}
