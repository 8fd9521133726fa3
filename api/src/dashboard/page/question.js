// What the URL asks of GET /v1/reports: whose clicks, in which period, with which filters.

import {address} from "./address.js";
import {periodOf} from "./calendar.js";
import {METRICS} from "./metrics.js";
import {regionName} from "./regions.js";
import {read, SETTLED_MS} from "./requests.js";
import {words} from "./words.js";

/** @typedef {ReturnType<typeof questionOf>} Question */

const COMPARED_MAX = 5;
const countries = new Intl.DisplayNames("en", {type: "region"});

/** @param {string} text */
const capital = (text) => (text === "tv" ? "TV" : text.charAt(0).toUpperCase() + words(text.slice(1)));
/** @typedef {(value: string, country?: string | null) => string} Namer */
/** @param {Namer} name @returns {Namer} */
const known = (name) => (value, country) => (value === "none" ? "Unknown" : value === "other" ? "Other" : name(value, country));

/**
 * By their parameters in the URL.
 * @type {Record<string, {title: string, field: "ad" | "country" | "region" | "device_type" | "ad_format",
 *   filter: string, name: Namer}>}
 */
export const DIMENSIONS = {
  ad: {title: "Ad", field: "ad", filter: "filter_ad", name: (id) => id},
  country: {
    title: "Country", field: "country", filter: "filter_country",
    name: known((code) => (/^[A-Z]{2}$/.test(code) && countries.of(code)) || code),
  },
  region: {title: "Region", field: "region", filter: "filter_region", name: known(regionName)},
  device: {title: "Device", field: "device_type", filter: "filter_device", name: known(capital)},
  format: {title: "Format", field: "ad_format", filter: "filter_ad_format", name: known(capital)},
};

/** @param {import("./types.js").Session} session */
export function questionOf(session) {
  const asked = address();
  const period = periodOf(asked, session.time_zone);
  const [advertiser, campaign] = [session.advertiser_id ?? asked.get("advertiser"), asked.get("campaign")];
  /** @type {Record<string, string>} */
  const subject = campaign ? {campaign_id: campaign} : advertiser ? {advertiser_id: advertiser} : {all_campaigns: "true"};
  const filters = Object.entries(DIMENSIONS).flatMap(([name, {filter}]) => (asked.get(name) ? [[filter, asked.get(name)]] : []));
  /** @param {Record<string, string>} more */
  const path = (more, whose = subject) => `/v1/reports?${new URLSearchParams({
    ...whose, from: period.from, to: period.to, time_zone: period.zone, ...Object.fromEntries(filters), granularity: "total", ...more,
  })}`;
  /** @param {Record<string, string>} more @returns {Promise<import("./types.js").Report>} */
  const report = (more, whose = subject) => read(path(more, whose), period.isLive && !more.to ? undefined : SETTLED_MS);
  const metric = Object.entries(METRICS).find(([name]) => name === asked.get("metric"))?.[1] ?? METRICS.clicks;
  const compared = campaign ? [] : [...new Set(asked.getAll("compare"))].slice(0, COMPARED_MAX);
  return {asked, period, advertiser, campaign, subject, metric, compared, canCompareMore: compared.length < COMPARED_MAX, path, report};
}
