// Counts, the latest minutes and the top ads.

import {barChart} from "./chart.js";
import {fill} from "./table.js";
import {at, count, element, hour, say, share} from "./words.js";

const OUTCOMES = ["counted", "duplicate", "late", "invalid", "quarantined", "misrouted"];
let drawMinutes;

export function showLive({outcomes, minutes, top_ads, cluster}) {
  say(at("counted"), count(outcomes.counted));
  const rate = cluster.nodes.reduce((sum, node) => sum + node.clicks_per_s, 0);
  say(at("rate"), `— ${count(rate)} a second now`);
  say(at("read"), count(outcomes.read));
  fill(at("outcomes"), OUTCOMES.map((name) =>
    [{text: name, share: share(outcomes[name], outcomes.read)}, count(outcomes[name])]));

  drawMinutes ??= barChart(at("minutes"), ["Minute", "Clicks", "State"]);
  drawMinutes("Clicks per minute, by event time", minutes.map(({start, clicks, state}) =>
    ({label: hour(start), clicks, state, row: [hour(start), count(clicks), state]})));

  if (top_ads) showTopAds(top_ads);
}

function showTopAds({ads, from, to}) {
  say(at("top-window"), `${hour(from)} to ${hour(to)}`);
  fill(at("top-ads"), ads.map(({ad_id, click_count}) =>
    [{text: ad_id, share: share(click_count, ads[0].click_count)}, count(click_count)]));
  at("no-ads").hidden = ads.length > 0;
  if (!ads.length && !at("no-ads").firstChild) {
    at("no-ads").append("No clicks in these minutes. To send some: ", element("code", `clicktally load --url ${location.origin}`));
  }
}
