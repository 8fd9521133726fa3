// A campaign's clicks over time, and where they come from.

import {barChart} from "./chart.js";
import {fill} from "./table.js";
import {ask, at, clock, count, hour, money, say, share} from "./words.js";

const MINUTE_MS = 60_000;
const ROWS_MAX = 10_000;
const WIDTH_MS = {minute: MINUTE_MS, hour: 60 * MINUTE_MS, day: 1_440 * MINUTE_MS};
let draw;

export async function offerCampaigns() {
  const {items} = await ask("/v1/campaigns?limit=200");
  at("campaigns").replaceChildren(...items.map(({campaign_id, name}) => new Option(name, campaign_id)));
  const input = at("campaign-form").elements.campaign;
  if (items.length && !input.value) {
    input.value = items[0].campaign_id;
    await showCampaign();
  }
}

export function listenForCampaign() {
  at("campaign-form").addEventListener("submit", (event) => {
    event.preventDefault();
    showCampaign();
  });
}

async function showCampaign() {
  const {campaign, period, dimension} = at("campaign-form").elements;
  const [minutes, granularity] = period.value.split(" ");
  const width = WIDTH_MS[granularity];
  const to = Math.ceil(Date.now() / width) * width;
  const from = to - minutes * MINUTE_MS;
  const question = new URLSearchParams({
    campaign_id: campaign.value, granularity, from: new Date(from).toISOString(), to: new Date(to).toISOString(), limit: ROWS_MAX,
  });
  say(at("campaign-says"), "Counting.");
  try {
    const episodes = new URLSearchParams(["campaign_id", "from", "to"].map((name) => [name, question.get(name)]));
    const [all, split, anomalies] = await Promise.all([
      ask(`/v1/reports?${question}`), ask(`/v1/reports?${question}&dimensions=${dimension.value}`),
      ask(`/v1/anomalies?${episodes}`).catch((error) => ({items: [], note: ` Spikes and drops are not shown: ${error.message}`})),
    ]);
    const starts = Array.from({length: (to - from) / width}, (_, index) => from + index * width);
    showTimes(all, campaign.value, granularity, starts, anomalies.items);
    showSplit(split, dimension.selectedOptions[0].text, dimension.value);
    say(at("campaign-says"), finality(all) + (anomalies.note ?? anomalies.items.map(({summary}) => ` ${summary}`).join("")));
  } catch (error) {
    say(at("campaign-says"), `No answer: ${error.message}`);
  }
}

// A time without clicks has no row, and keeps its place in the chart.
function showTimes({rows}, campaign, granularity, starts, anomalies) {
  draw ??= barChart(at("campaign-chart"), ["From", "Clicks", "Invalid", "Users", "Spend", "State"]);
  const label = (start) => (granularity === "day" ? start.slice(5, 10) : hour(start));
  const known = new Map(rows.map((row) => [Date.parse(row.start), row]));
  draw(`Clicks of ${campaign}, by ${granularity}`, starts.map((start) => {
    const row = known.get(start);
    return {
      label: label(new Date(start).toISOString()), clicks: row?.clicks ?? 0, state: row?.state ?? "open",
      anomaly: anomalies.find((one) => Math.floor((Date.parse(one.start) + one.span_s * 1000 - 1 - start) / WIDTH_MS[granularity]) === 0),
      row: row && [
        row.start.slice(0, 16).replace("T", " "), count(row.clicks), count(row.invalid_clicks), count(row.unique_users),
        row.spend ? money(row.spend) : "unknown", row.state,
      ],
    };
  }));
}

function showSplit({rows, next}, title, dimension) {
  const sums = new Map();
  for (const row of rows) {
    const sum = sums.get(row[dimension]) ?? {clicks: 0, micros: 0n, currency: row.spend?.currency};
    sum.clicks += row.clicks;
    sum.micros += BigInt(row.spend?.amount_micros ?? 0);
    sums.set(row[dimension], sum);
  }
  const most = [...sums].sort(([, a], [, b]) => b.clicks - a.clicks);
  const table = at("campaign-split");
  table.hidden = !most.length;
  table.caption.textContent = `Clicks by ${title}${next ? ", of the first part of the period only" : ""}`;
  fill(table.tBodies[0], most.map(([value, {clicks, micros, currency}]) => [
    {text: value, share: share(clicks, most[0][1].clicks)}, count(clicks),
    currency ? money({amount_micros: micros, currency}) : "unknown",
  ]));
}

function finality({state, watermark, final_at, next}) {
  const cut = next ? " The period has more rows than are shown here." : "";
  if (state === "final") return `These numbers are final.${cut}`;
  return `Counted up to ${clock(watermark)}. Final ${final_at ? `on ${final_at.slice(0, 16).replace("T", " at ")}` : "later"}.${cut}`;
}
