// The view is in the URL: every control changes its parameters, and the page follows them.

import {h} from "./dom.js";

/** @typedef {Record<string, string | string[] | null>} Changes null removes a parameter */

/** What stays when the view changes. */
const LASTING = ["advertiser", "range", "from", "to", "zone"];

export const address = () => new URLSearchParams(location.search);

/** The present view with some changes. @param {Changes} changes */
export function changed(changes, parameters = address()) {
  for (const [name, values] of Object.entries(changes)) {
    parameters.delete(name);
    for (const value of [values ?? []].flat()) parameters.append(name, value);
  }
  return `/?${parameters}`;
}

/** Another view, of the same advertiser and period. @param {string} view @param {Changes} [changes] */
export const opened = (view, changes = {}) =>
  changed(changes, new URLSearchParams([["view", view], ...[...address()].filter(([name]) => LASTING.includes(name))]));

export const redraw = () => dispatchEvent(new Event("redraw"));

/** A field that narrows a list as one types. @param {string} label */
export const searchField = (label) => h("input", {
  type: "search", "aria-label": label, placeholder: "Search", value: address().get("search") ?? "",
  oninput: (event) => go(changed({search: event.target.value || null}), true),
});

/** Whether the search field matches one of these texts. @returns {(...texts: string[]) => boolean} */
export function searched() {
  const search = (address().get("search") ?? "").trim().toLowerCase();
  return (...texts) => texts.some((text) => text.toLowerCase().includes(search));
}

/** @param {string} url @param {boolean} [replaces] whether the browser's history skips the present view */
export function go(url, replaces) {
  history[replaces ? "replaceState" : "pushState"](null, "", url);
  redraw();
}

/**
 * @param {string} url
 * @param {import("./dom.js").Attributes} attributes
 * @param {import("./dom.js").Child[]} children
 */
export function link(url, attributes, ...children) {
  const onclick = (/** @type {MouseEvent} */ event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    go(url);
  };
  return h("a", {href: url, onclick, ...attributes}, ...children);
}

/**
 * @param {string} label
 * @param {string[][]} options values with their texts
 * @param {string} chosen
 * @param {(value: string) => Changes} changesOf
 */
export const choice = (label, options, chosen, changesOf) =>
  h("select", {id: `choose-${label.replaceAll(" ", "-")}`, "aria-label": label, onchange: (event) => go(changed(changesOf(event.target.value)))},
    options.map(([value, text]) => h("option", {value, selected: value === chosen}, text)));
