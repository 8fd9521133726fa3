// The largest publishers of the period's billed days.

import {changed, link} from "./address.js";
import {dates} from "./calendar.js";
import {csv} from "./csv.js";
import {card, grid, h} from "./dom.js";
import {NONE} from "./metrics.js";
import {DIMENSIONS} from "./question.js";
import {download, read, readAll, SETTLED_MS} from "./requests.js";
import {count, money} from "./words.js";

/**
 * @typedef {{publisher: string | null, kind: string, clicks: number, invalid_clicks: number,
 *   billed: import("./types.js").Money | null, impressions: number | null}} Publisher
 */

const ROWS_FIRST = 7;
const ROWS_MAX = 120;
const DAYS_MAX = 366;

/** @param {Publisher} row */
const nameOf = ({publisher, kind}) => publisher ?? h("em", {}, kind === "none" ? "No publisher" : "All others");

/** Nothing is shown without a publisher, or under a filter, which cannot apply. @param {import("./question.js").Question} question */
export async function publishers({asked, period, subject}) {
  if (period.days > DAYS_MAX || Object.keys(DIMENSIONS).some((name) => asked.get(name))) return null;
  const path = `/v1/reports/publishers?${new URLSearchParams({...subject, from: period.from, to: period.to})}`;
  /** @type {{items: Publisher[], days: string[], missing_days: string[], outdated_days?: string[], next: string | null}} */
  const {items, days, missing_days, outdated_days = [], next} = await read(`${path}&limit=${ROWS_MAX}`, SETTLED_MS);
  if (!items.some(({publisher}) => publisher)) return null;
  const more = asked.getAll("more");
  const isLong = more.includes("publisher");
  const isReported = items.some(({impressions}) => impressions);
  const file = async () => {
    const all = await readAll(`${path}&limit=10000`);
    if (all.isCut) throw new Error("it has too many rows. Choose one campaign, or a shorter period");
    return csv([["Publisher", "Kind", "Clicks", "Invalid clicks", "Billed", "Currency", "Impressions"],
      ...all.items.map((row) => [row.publisher, row.kind, row.clicks, row.invalid_clicks, row.billed, row.billed?.currency, row.impressions])]);
  };
  const skipped = missing_days.filter((day) => day < days[days.length - 1]);
  return card("publishers", "Publishers", download(file, `publishers-${period.from}-${period.last}.csv`, "CSV", {"aria-label": "Publishers as CSV"}),
    grid("Publishers", ["Publisher", ...(isReported ? ["#Impressions"] : []), "#Clicks", "#Invalid clicks", "#Billed"],
      items.slice(0, isLong ? ROWS_MAX : ROWS_FIRST).map((row) => [
        nameOf(row), ...(isReported ? [row.impressions ? count(row.impressions) : NONE] : []), count(row.clicks), count(row.invalid_clicks),
        row.billed ? money(row.billed) : NONE,
      ])),
    h("p.note.small", {}, `The billed days of ${dates(days[0], days[days.length - 1])} (UTC). `,
      skipped.length > 0 && `${count(skipped.length)} earlier days of the period are not included yet. `,
      outdated_days.length > 0 && `Days with further clicks or verdicts that are not billed yet: ${count(outdated_days.length)}. `,
      isLong && next && `The first ${ROWS_MAX}; the CSV has more. `,
      items.length > ROWS_FIRST && link(changed({more: isLong ? more.filter((key) => key !== "publisher") : [...more, "publisher"]}), {},
        isLong ? "Fewer publishers" : "More publishers")));
}
