// The live figures by GET /v1/stream, and how old they are. A hidden tab does not listen: browsers allow few connections.

import {at, clock, say, send} from "./words.js";

const OLD_AFTER_MS = 5_000;
const RETRY_MS = 2_000;

export function follow(show) {
  let source = null;
  let newest = null;
  let heardAt = performance.now();
  let problem = "";
  let isPaused = false;
  let wasOld = false;

  const connect = () => {
    if (source || isPaused || document.hidden) return;
    source = new EventSource("/v1/stream");
    source.onmessage = (event) => {
      newest = JSON.parse(event.data);
      heardAt = performance.now();
      problem = "";
      show(newest);
      tell();
    };
    source.onerror = () => {
      // A browser connects again by itself, unless the node refused. Then the refusal says why.
      if (source?.readyState === EventSource.CLOSED) again();
    };
  };
  const disconnect = () => {
    source?.close();
    source = null;
  };
  const again = async () => {
    disconnect();
    const refused = new AbortController();
    try {
      await send("/v1/stream", {signal: refused.signal});
      problem = "";
    } catch (error) {
      problem = error.message;
    }
    refused.abort();
    setTimeout(connect, RETRY_MS);
  };

  const tell = () => {
    const silentMs = performance.now() - heardAt;
    const isOld = !isPaused && silentMs > OLD_AFTER_MS;
    at("freshness").className = `freshness ${isPaused ? "held" : isOld ? "old" : ""}`;
    say(at("fresh"), text(newest, silentMs, isPaused, isOld, problem));
    // Only a change is announced, not each second.
    if (isOld !== wasOld) say(at("announcement"), isOld ? "The figures are no longer current." : "The figures are current again.");
    wasOld = isOld;
  };

  const button = at("pause");
  button.hidden = false;
  button.onclick = () => {
    isPaused = !isPaused;
    say(button, isPaused ? "Go on" : "Pause");
    if (isPaused) disconnect();
    else heardAt = performance.now();
    connect();
    tell();
  };
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) return disconnect();
    heardAt = performance.now();
    connect();
  });
  setInterval(tell, 1_000);
  connect();
}

function text(newest, silentMs, isPaused, isOld, problem) {
  const seconds = (ms) => `${Math.max(0, Math.round(ms / 1_000))} s`;
  if (isPaused) return newest ? `Paused at ${clock(newest.at)}.` : "Paused.";
  if (isOld) return `These figures are ${seconds(silentMs)} old: ${problem || "the node does not answer"}. Trying again.`;
  if (!newest) return "Connecting.";
  if (!Date.parse(newest.complete_to)) return "The cluster has just started and has counted nothing yet.";
  const behindMs = Date.parse(newest.at) - Date.parse(newest.complete_to) + silentMs;
  const counted = `Every click that arrived before ${clock(newest.complete_to)} is counted`;
  const lacks = newest.missing.length ? ` Not available now: ${newest.missing.join("; ")}.` : "";
  return `${counted}, ${seconds(behindMs)} behind.${lacks}`;
}
