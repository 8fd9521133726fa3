// Nodes, regions, who owns which shard, and what is halted.

import {opened} from "./address.js";
import {button, card, facts, grid, h, heading, pill, tile} from "./dom.js";
import {openForm} from "./form.js";
import {liveFigures} from "./stream.js";
import {ask, clock, count, short, words} from "./words.js";

/** @import {Figures, Finding, Member, Region, Shard, View} from "./types.js" */

// More than a second of a busy shard.
const BEHIND_RECORDS = 10_000;
const BEHIND_MS = 60_000;

/** @returns {Promise<View>} */
export async function clusterView() {
  const figures = await liveFigures();
  const {cluster: {nodes, groups, shards, shards_in_all}, regions = []} = figures;
  const sum = (/** @type {"clicks_per_s" | "lag_clicks"} */ field) => count(nodes.reduce((all, node) => all + node[field], 0));
  return {
    title: "Cluster",
    parts: [
      heading("Cluster", "If a node fails, another resumes its shards from their last checkpoints.",
        button("Actors of an ad", showActors)),
      h("div", {id: "faults"}, clusterFindings(figures).map(({text}) => h("p.problem", {}, text))),
      h("div.quarters", {}, tile("Nodes up", `${nodes.filter(({down}) => !down).length} of ${nodes.length}`),
        tile("Groups led", `${groups.filter(({leader}) => leader != null).length} of ${groups.length}`),
        tile("Clicks a second", sum("clicks_per_s")), tile("Clicks waiting", sum("lag_clicks"))),
      card("nodes", "Nodes", null, grid("Nodes", ["Node", "State", "#Groups led", "#Shards", "#Clicks a second", "#Clicks waiting"], nodes.map((node) =>
        [`Node ${node.node}`, stateOf(node), count(node.groups_led), count(node.shards), count(node.clicks_per_s), count(node.lag_clicks)]))),
      regions.length > 0 && card("regions", "Secondary regions", null,
        grid("Secondary regions", ["Region", "State", "#Lag", "#Clicks at risk", "#Gaps"], regions.map(regionRow))),
      card("shards", "Shards", shards_in_all > shards.length && h("p.note.small", {}, `The ${shards.length} of ${shards_in_all} that are furthest behind`),
        shardMap(shards),
        h("details", {}, h("summary", {}, "The same as a table"), grid("Shards", ["Shard", "Owner", "#Epoch", "#Behind", "#Watermark"], shards.map((shard) =>
          [String(shard.shard), ownerOf(shard), count(shard.epoch), count(shard.lag_records), clock(shard.watermark)])))),
    ],
  };
}

/** @typedef {{salt: number, shard: number, node: number | null, epoch: number, recent_clicks: number | null}} Aggregator */

const showActors = () => openForm({
  title: "Actors of an ad", action: "Show", failure: "Not shown", note: "Sixteen aggregators count each ad, one in each shard of its campaign's group.",
  fields: [{name: "ad_id", label: "Id of the ad", required: true, isWide: true}],
  async save({values: {ad_id}}) {
    const {aggregators, recent_s, budget} = await ask(`/v1/cluster/actors?${new URLSearchParams({ad_id})}`);
    return h("div.field.wide", {id: "actors"},
      h("p", {}, `Ad ${ad_id}`),
      grid("Aggregators", ["Salt", "Shard", "Owner", "#Epoch", `#Clicks in ${recent_s} s`], aggregators.map((/** @type {Aggregator} */ one) =>
        [String(one.salt), String(one.shard), ownerOf({owner: one.node, heir: null}), count(one.epoch), count(one.recent_clicks)])),
      h("p.note.small", {}, `Only the owner knows an aggregator's recent clicks. Node ${budget.node} has answered: open this page on the other nodes for the rest.`),
      facts([
        ["Budget actor", budget.campaign_id ? `of ${budget.campaign_id}, on every node` : "none: the ad's campaign is unknown"],
        ["Its spend", `in group ${budget.group}${budget.leader == null ? "" : `, led by node ${budget.leader}`}`],
        ["Last decision", budget.reason ? `${words(budget.reason)}, since ${clock(budget.since)}` : "no recent check"],
      ]));
  },
});

/** @param {Figures} figures @returns {Finding[]} */
export function clusterFindings({at, complete_to, cluster: {nodes, groups, shards, halted}, regions = []}) {
  const behindMs = Date.parse(complete_to) ? Date.parse(at) - Date.parse(complete_to) : 0;
  const some = (/** @type {string} */ what, /** @type {number[]} */ numbers) =>
    (numbers.length ? [`${what}: ${numbers.slice(0, 8).join(", ")}${numbers.length > 8 ? ` and ${numbers.length - 8} more` : ""}.`] : []);
  return [
    ...halted.map(({part, number, consequence, reason}) => `Halted: ${part}${number == null ? "" : ` ${number}`}. ${consequence}. ${reason}`),
    ...some("Nodes that do not answer", nodes.filter(({down}) => down).map(({node}) => node)),
    ...some("Groups without a leader", groups.filter(({leader}) => leader == null).map(({group}) => group)),
    ...some("Shards without an owner", shards.filter(({owner}) => owner == null).map(({shard}) => shard)),
    ...(behindMs > BEHIND_MS ? [`Counting is ${count(Math.round(behindMs / 60_000))} min behind.`] : []),
    ...regions.filter((region) => !isSound(region)).map(({name, state, misfits}) => [`The region ${name} is ${words(state)}.`, ...misfits].join(" ")),
  ].map((text) => ({text, url: opened("cluster"), action: "See the cluster", isUrgent: true}));
}

/** @param {Region} region */
const isSound = ({state, misfits}) => state === "current" && !misfits.length;

/** @param {Region} region */
const regionRow = (region) => [
  region.name, pill(isSound(region) ? "fine" : "due", words(region.state)),
  region.lag_ms == null ? "unknown" : `${count(Math.round(region.lag_ms / 1_000))} s`, count(region.clicks_at_risk),
  h(region.gaps.length ? "span.warn" : "span", {}, count(region.gaps.length)),
];

/** @param {Member} node */
function stateOf({down, silent_ms, leaving, draining}) {
  if (down) return pill("due", silent_ms == null ? "No heartbeat yet" : `Silent for ${Math.round(silent_ms / 1_000)} s`);
  return leaving || draining ? pill("slow", leaving ? "Stopping" : "Draining") : pill("fine", "Running");
}

/** @param {Pick<Shard, "owner" | "heir">} shard */
const ownerOf = ({owner, heir}) => (owner == null ? "none" : `node ${owner}${heir == null ? "" : `, moving to node ${heir}`}`);

/** The table has the same. So the map is for the eye alone. @param {Shard[]} shards */
function shardMap(shards) {
  const owners = [...new Set(shards.map(({owner}) => owner))].sort((a, b) => (a ?? -1) - (b ?? -1));
  return h("div", {id: "shard-map", "aria-hidden": "true"}, owners.map((owner) => h("div", {}, h("b", {}, owner == null ? "No owner" : `Node ${owner}`),
    shards.filter((shard) => shard.owner === owner).map(({shard, heir, lag_records}) => {
      const isBehind = (lag_records ?? 0) > BEHIND_RECORDS;
      return h(owner == null ? "span.bad" : heir != null || isBehind ? "span.warn" : "span", {}, isBehind ? `${shard}: ${short(lag_records)} behind` : String(shard));
    }))));
}
