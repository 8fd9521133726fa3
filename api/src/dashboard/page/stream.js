// The live figures by GET /v1/stream, and how old they are. Each change is announced by the event "figures".
// Only a visible tab whose view shows them listens: browsers allow few connections.

import {reasonOf} from "./dom.js";
import {clock, send} from "./words.js";

const OLD_AFTER_MS = 5_000;
const RETRY_MS = 2_000;

const at = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const announce = () => dispatchEvent(new Event("figures"));

/** @type {EventSource | null} */
let source = null;
/** @type {import("./types.js").Figures | null} */
let newest = null;
let heardAt = 0;
let problem = "";
let isWanted = false;
let isPaused = false;
let isOld = false;

/** The newest figures. It waits for the first, and fails if they do not come. */
export async function liveFigures() {
  // The checks of the status view send this event too.
  while (!newest && !isOld) await new Promise((resolve) => addEventListener("figures", resolve, {once: true}));
  if (!newest) throw new Error(`There are no live figures: ${problem || "the node does not answer"}.`);
  return newest;
}

export const areFiguresOld = () => isOld;

/** @param {boolean} wanted */
export function follow(wanted) {
  at("freshness").hidden = !wanted;
  if (wanted === isWanted) return;
  [isWanted, isPaused, isOld, newest] = [wanted, false, false, null];
  restart();
}

function restart() {
  heardAt = performance.now();
  connect();
  tell();
}

function connect() {
  source?.close();
  source = isWanted && !isPaused && !document.hidden ? new EventSource("/v1/stream") : null;
  if (!source) return;
  source.onmessage = (event) => {
    [newest, heardAt, problem] = [JSON.parse(event.data), performance.now(), ""];
    tell();
    announce();
  };
  source.onerror = async () => {
    // A browser connects again by itself, unless the node refused. Then the refusal says why.
    if (source?.readyState !== EventSource.CLOSED) return;
    const refused = new AbortController();
    problem = await send("/v1/stream", {signal: refused.signal}).then(() => "", reasonOf);
    refused.abort();
    setTimeout(connect, RETRY_MS);
  };
}

function tell() {
  if (!isWanted || document.hidden) return;
  const silentMs = performance.now() - heardAt;
  const wasOld = isOld;
  isOld = !isPaused && silentMs > OLD_AFTER_MS;
  at("freshness").className = `freshness ${isPaused ? "held" : isOld ? "old" : ""}`;
  at("pause").hidden = false;
  say("pause", isPaused ? "Go on" : "Pause");
  say("fresh", text(silentMs));
  // Only a change is announced, not each second.
  if (isOld === wasOld) return;
  say("announcement", isOld ? "The figures are no longer current." : "The figures are current again.");
  announce();
}

/** An unchanged text is left alone: a screen reader may be in the middle of it. @param {string} id @param {string} text */
function say(id, text) {
  if (at(id).textContent !== text) at(id).textContent = text;
}

/** @param {number} silentMs */
function text(silentMs) {
  const seconds = (/** @type {number} */ ms) => `${Math.max(0, Math.round(ms / 1_000))} s`;
  if (isPaused) return newest ? `Paused at ${clock(newest.at)} UTC.` : "Paused.";
  if (isOld) return `These figures are ${seconds(silentMs)} old: ${problem || "the node does not answer"}. Trying again.`;
  if (!newest) return "Connecting.";
  if (!Date.parse(newest.complete_to)) return "The cluster has just started and has counted nothing yet.";
  const behindMs = Date.parse(newest.at) - Date.parse(newest.complete_to) + silentMs;
  const lacks = newest.missing.length ? ` Not available now: ${newest.missing.join("; ")}.` : "";
  return `Every click that arrived before ${clock(newest.complete_to)} UTC is counted, ${seconds(behindMs)} behind.${lacks}`;
}

at("pause").onclick = () => {
  isPaused = !isPaused;
  restart();
};
document.addEventListener("visibilitychange", restart);
setInterval(tell, 1_000);
