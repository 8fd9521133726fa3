// Nodes, who owns which shard, and what stands still.

import {fill} from "./table.js";
import {at, clock, count, element, short, words} from "./words.js";

// More than a second of a busy shard.
const BEHIND_RECORDS = 10_000;
const SILENT_MS = 5_000;
let shown = "";

export function showCluster({nodes, groups, shards, shards_in_all, halted}) {
  fill(at("nodes"), nodes.map((node) => [
    String(node.node), state(node), count(node.groups_led), count(node.shards), count(node.clicks_per_s), count(node.lag_clicks),
  ]));
  const now = JSON.stringify([groups, shards, halted]);
  if (now === shown) return;
  shown = now;
  showHalted(halted);
  showMap(shards);
  at("shard-details").hidden = false;
  const rest = shards_in_all > shards.length ? `, the ${shards.length} of ${shards_in_all} that are furthest behind` : "";
  at("shards").closest("table").caption.textContent = `Shards, their owners and how far they have read${rest}`;
  fill(at("shards"), shards.map((shard) => [
    String(shard.shard), owner(shard), count(shard.epoch), count(shard.lag_records), clock(shard.watermark),
  ]));
}

export function showRegions(regions = []) {
  at("regions").closest("table").hidden = !regions.length;
  fill(at("regions"), regions.map(({name, state, lag_ms, clicks_at_risk, gaps, misfits}) => [
    name,
    {text: [words(state), ...misfits].join("; "), kind: state === "current" && !misfits.length ? "" : state === "not_listed" ? "warn" : "bad"},
    lag_ms == null ? "unknown" : `${count(Math.round(lag_ms / 1_000))} s`,
    count(clicks_at_risk),
    {text: count(gaps.length), kind: gaps.length ? "warn" : ""},
  ]));
}

function state({silent_ms, leaving, draining}) {
  if (silent_ms == null) return {text: "no heartbeat yet", kind: "warn"};
  if (silent_ms > SILENT_MS) return {text: `silent for ${Math.round(silent_ms / 1_000)} s`, kind: "bad"};
  if (leaving) return {text: "stopping", kind: "warn"};
  return draining ? {text: "draining", kind: "warn"} : "running";
}

const owner = ({owner, heir}) => (owner == null ? "none" : `node ${owner}${heir == null ? "" : `, moving to node ${heir}`}`);

// The table has the same. So the map is for the eye alone.
function showMap(shards) {
  const owners = [...new Set(shards.map((shard) => shard.owner))].sort((a, b) => (a ?? -1) - (b ?? -1));
  at("shard-map").replaceChildren(...owners.map((owner) => {
    const line = element("div");
    line.append(element("b", owner == null ? "no owner" : `node ${owner}`));
    for (const shard of shards.filter((shard) => shard.owner === owner)) {
      const isBehind = shard.lag_records > BEHIND_RECORDS;
      const kind = owner == null ? "bad" : shard.heir != null || isBehind ? "warn" : "";
      line.append(element("span", isBehind ? `${shard.shard}: ${short(shard.lag_records)} behind` : shard.shard, {class: kind}));
    }
    return line;
  }));
}

function showHalted(halted) {
  at("halted").replaceChildren(...halted.map(({part, number, consequence, reason}) => {
    const notice = element("p", null, {class: "halt"});
    notice.append(element("strong", `${part} ${number ?? ""} is halted. `), `${consequence}. ${reason}`);
    return notice;
  }));
}
