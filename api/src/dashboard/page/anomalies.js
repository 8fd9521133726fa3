// Spikes and drops of a period: marks for the steps of its chart, and a list.

import {DAY_MS, moment} from "./calendar.js";
import {grid, h, reasonOf} from "./dom.js";
import {read} from "./requests.js";
import {count, words} from "./words.js";

/**
 * @typedef {{scope: string, campaign_id: string | null, source: string | null, kind: string, severity: string, start: string,
 *   span_s: number, expected: number, observed: number,
 *   explanation: {dimension: string, value: string, share: number, usual_share: number} | null}} Anomaly
 */

const HOUR_MS = DAY_MS / 24;
/** @type {Record<string, string>} */
const BASELINES = {
  none: "The search for spikes begins after a day of live clicks, and that for drops after three.",
  partial: "The search for drops begins after three days of live clicks.",
};

/**
 * @param {Record<string, string>[]} subjects as those of reports
 * @param {import("./types.js").Report} report
 * @param {{step: string, zone: string, isLive: boolean}} period
 * @param {(id: string) => string} nameOf
 */
export async function anomaliesOf(subjects, {from, to}, {step, zone, isLive}, nameOf) {
  let failure = "";
  const paths = subjects.map((subject) => `/v1/anomalies?${new URLSearchParams({...(subject.all_campaigns ? {} : subject), from, to})}`);
  const pages = await Promise.all(paths.map((path) => read(path)))
    .catch((error) => { failure = `Spikes and drops are not shown: ${reasonOf(error)}`; return []; });
  /** @type {Anomaly[]} */
  const items = pages.flatMap((page) => page.items);
  const whose = (/** @type {Anomaly} */ {campaign_id, source}) => (campaign_id ? nameOf(campaign_id) : source ? `Source ${source}` : "All clicks");
  const what = (/** @type {Anomaly} */ {kind, severity}) => (severity === "critical" ? `Severe ${kind}` : kind === "spike" ? "Spike" : "Drop");
  const days = new Intl.DateTimeFormat("sv-SE", {timeZone: zone});
  /** @param {Anomaly} item @param {{key: string}[]} steps */
  const place = ({start, span_s}, steps) => {
    // The alarm is raised by the end of the span.
    const at = Math.min(Math.max(Date.parse(start) + span_s * 1000 - 1, Date.parse(from)), Date.parse(to) - 1);
    const day = days.format(at);
    return step === "hour" ? Math.floor((at - Date.parse(from)) / HOUR_MS) : steps.filter(({key}) => key <= day).length - 1;
  };
  // The baseline is today's. It says nothing about a past period, or about marks that the chart has.
  const note = failure || (isLive && !items.length && pages.length === 1 && BASELINES[pages[0].baseline]);
  return {
    /** @template {{key: string}} Step @param {Step[]} steps */
    marked(steps) {
      const places = items.map((item) => place(item, steps));
      return steps.map((one, index) => ({
        ...one, marks: items.filter((_, number) => places[number] === index).map((item) => ({kind: item.kind, text: `${what(item)}: ${whose(item)}`})),
      }));
    },
    list: [
      note && h("p.note.small", {id: "anomalies-note"}, note),
      items.length > 0 && h("details", {id: "anomalies"},
        h("summary", {}, `Spikes ▲ and drops ▼ (${pages.some((page) => page.next) ? "the latest " : ""}${items.length})`),
        grid("Spikes and drops", ["From", "Of", "What", "#Clicks", "#Expected", "Mostly"], items.map((item) => [
          moment(item.start, zone), whose(item), `${what(item)} in ${item.span_s / 60} minutes`, count(item.observed), count(item.expected), cause(item),
        ]))),
    ],
  };
}

/** @param {Anomaly} item */
function cause({explanation: found}) {
  return found ? `${words(found.dimension)} ${found.value}: ${Math.round(100 * found.share)}% (before ${Math.round(100 * found.usual_share)}%)` : "no single cause";
}
