// The controls above a report: advertiser, period, time zone and filters.

import {changed, choice, go, link} from "./address.js";
import {dates, PRESETS} from "./calendar.js";
import {h} from "./dom.js";
import {DIMENSIONS} from "./question.js";
import {readAll, SETTLED_MS} from "./requests.js";

/** @import {Session} from "./types.js" */
/** @import {Question} from "./question.js" */

/** The names of the advertisers that the caller may see, by their ids. @returns {Promise<Map<string, string>>} */
export async function advertiserNames() {
  const {items} = await readAll("/v1/advertisers?limit=1000", SETTLED_MS);
  return new Map(items.map(({advertiser_id, name}) => [advertiser_id, name || advertiser_id]));
}

/** For staff only. @param {Session} session @param {Map<string, string>} names @param {string | null} chosen */
export function advertiserChoice(session, names, chosen) {
  if (session.advertiser_id) return null;
  const options = [...names].sort(([, a], [, b]) => a.localeCompare(b));
  if (chosen && !names.has(chosen)) options.push([chosen, chosen]);
  return choice("Advertiser", [["", "All advertisers"], ...options], chosen ?? "",
    (id) => ({advertiser: id || null, campaign: null, ad: null, compare: null, goal: null}));
}

/** @param {Session} session @param {Question} question */
export function periodChoices(session, {period: {preset, from, last, zone}}) {
  const presets = [...Object.entries(PRESETS).map(([name, [title]]) => [name, title]), ["custom", "Other dates"]];
  const zones = new Set([session.time_zone ?? "UTC", "UTC", Intl.DateTimeFormat().resolvedOptions().timeZone, zone]);
  return [
    choice("Period", presets, preset, (range) =>
      (range === "custom" ? {range: null, from, to: last, by: null} : {range, from: null, to: null, by: null})),
    choice("Time zone", [...zones].map((name) => [name, name.replaceAll("_", " ")]), zone, (zone) => ({zone})),
  ];
}

/** @param {Question} question */
export const dateFields = ({period: {preset, from, last}}) =>
  preset === "custom" && daysForm([from, last], ([from, to]) => ({from, to, by: null}), true);

/** @param {string[]} days @param {(days: string[]) => import("./address.js").Changes} changesOf @param {boolean} [required] */
export function daysForm(days, changesOf, required) {
  const onsubmit = (/** @type {Event & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    const days = [...new FormData(event.target).values()].map(String);
    go(changed(changesOf(days.includes("") ? days : days.sort())));
  };
  return h("form", {id: "dates", onsubmit}, ["First day", "Last day"].map((name, at) =>
    h("label", {}, name, h("input", {type: "date", name, value: days[at], min: "1970-01-01", max: "2099-12-31", required}))),
    h("button", {}, "Show"));
}

/** The dates, a switch for the refresh while they include today, and one for the days of last month's invoice. @param {Question} question */
export function periodLine({asked, period: {from, last, isLive, preset, zone}}) {
  const isPaused = asked.has("paused");
  const invoiced = preset === "last_month"
    && (zone === "UTC" ? ", by the invoice's days" : link(changed({zone: "UTC"}), {class: "aside"}, "Use the invoice's days (UTC)"));
  return h("p.note", {}, dates(from, last), invoiced, isLive && h("button.live", {
    type: "button", "aria-pressed": String(!isPaused), title: "Refresh the figures by themselves",
    onclick: () => go(changed({paused: isPaused ? null : "1"}), true),
  }, isPaused ? "Live off" : "Live"));
}

/** @param {Question} question @param {(id: string) => string} [nameOf] without it, the campaign is no filter */
export function chips({asked, campaign}, nameOf) {
  const chosen = Object.entries(DIMENSIONS).filter(([key]) => asked.get(key))
    .map(([key, {title, name}]) => [key, title, name(asked.get(key) ?? "", asked.get("country"))]);
  if (campaign && nameOf) chosen.unshift(["campaign", "Campaign", nameOf(campaign)]);
  return chosen.length > 0 && h("ul.chips", {id: "filters", "aria-label": "Filters"}, chosen.map(([key, title, value]) =>
    h("li", {}, link(changed({[key]: null, ...(key === "country" && {region: null})}), {}, h("span.unseen", {}, "Remove filter "), `${title} `, h("b", {}, value),
      h("span", {"aria-hidden": "true"}, "×")))));
}
