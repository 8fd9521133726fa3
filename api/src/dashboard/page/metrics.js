// The figures of a report's row. A `value` is a float for drawing and sorting; a `text` is exact.

import {count, money, short} from "./words.js";

/** @import {Money, Row} from "./types.js" */
/**
 * @typedef {object} Metric
 * @property {string} title
 * @property {string} meaning
 * @property {(row: Row) => number | null} value
 * @property {(row: Row) => string} text
 * @property {(value: number) => string} tick
 * @property {number} wanted 1 if more is better, -1 if less is, 0 if neither
 * @property {boolean} [isZeroWithoutClicks]
 * @property {boolean} [needsImpressions] it is shown only where there are some, and by no dimension but the ad
 * @property {(row: Row) => Money | null} [amount] if it is money
 * @property {string} [sort] how the server ranks by it
 */

export const NONE = "–";
export const percent = new Intl.NumberFormat("en", {style: "percent", maximumFractionDigits: 1}).format;
const rate = new Intl.NumberFormat("en", {style: "percent", minimumFractionDigits: 2}).format;
const decimal = new Intl.NumberFormat("en", {notation: "compact", maximumSignificantDigits: 3}).format;

/** @param {Money | null | undefined} amount */
export const units = (amount) => (amount ? Number(amount.amount_micros) / 1e6 : null);

/** @param {(row: Row) => Money | null} of @param {number} [digits] */
const ofMoney = (of, digits) => ({
  amount: of,
  value: (/** @type {Row} */ row) => units(of(row)),
  text: (/** @type {Row} */ row) => (of(row) ? money(/** @type {Money} */ (of(row)), digits) : NONE),
  tick: decimal,
});

/** @param {Row} row */
const invalidShare = (row) => (row.gross_clicks ? row.invalid_clicks / row.gross_clicks : 0);

/** @type {Record<string, Metric>} */
export const METRICS = {
  impressions: {
    title: "Impressions", meaning: "How often the ads were shown, as the ad servers report it. They are not billed.", wanted: 1,
    needsImpressions: true, sort: "impressions", value: (row) => row.impressions,
    text: (row) => (row.impressions ? count(row.impressions) : NONE), tick: short,
  },
  clicks: {
    title: "Clicks", meaning: "Valid clicks, each counted once.", wanted: 1, isZeroWithoutClicks: true, sort: "clicks",
    value: (row) => row.clicks, text: (row) => count(row.clicks), tick: short,
  },
  ctr: {
    title: "CTR", meaning: "Click-through rate: valid clicks divided by impressions. It counts only the ads and hours that have impressions; * marks a rate that leaves clicks out.",
    wanted: 1, needsImpressions: true, value: (row) => row.ctr, text: (row) => (row.ctr == null ? NONE : rate(row.ctr) + ((row.ctr_coverage ?? 1) < 1 ? "*" : "")), tick: rate,
  },
  users: {
    title: "Users", meaning: "Different users who clicked, estimated to about 2 %. Clicks without a user id are left out.", wanted: 1, isZeroWithoutClicks: true,
    sort: "unique_users", value: (row) => row.unique_users, text: (row) => (row.unique_users == null ? NONE : count(row.unique_users)), tick: short,
  },
  spend: {
    title: "Spend", meaning: "The price of all valid clicks, also of those beyond a budget.", wanted: 0,
    isZeroWithoutClicks: true, sort: "spend", ...ofMoney((row) => row.spend),
  },
  billed: {
    title: "Billed", meaning: "What invoices charge, before tax. A day is billed some time after it ends.", wanted: 0,
    sort: "billed", ...ofMoney((row) => row.billed),
  },
  price: {title: "Average price", meaning: "Spend divided by valid clicks.", wanted: -1, ...ofMoney((row) => row.average_price, 3)},
  invalid: {
    title: "Invalid share", meaning: "The part of all clicks that is invalid, and not charged.", wanted: -1,
    value: invalidShare, text: (row) => percent(invalidShare(row)), tick: percent,
  },
};

/** @param {(Row | undefined)[]} rows */
export const hasImpressions = (rows) => rows.some((row) => row?.impressions);

/** @param {Metric} metric @param {Row | undefined} row none if there were no clicks */
export const textOf = (metric, row) => (row ? metric.text(row) : metric.isZeroWithoutClicks && metric !== METRICS.spend ? "0" : NONE);

/** @param {Metric} metric @param {Row} row */
export const mayChange = (metric, row) => row.state !== "final" || (metric === METRICS.billed && !row.billed_in_full);
