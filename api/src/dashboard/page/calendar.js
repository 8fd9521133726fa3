// The period that the URL names, the one before it, and its steps. Days are texts such as 2026-12-01.

const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
const STEP_DAYS = {hour: 1 / 24, day: 1, week: 7, month: 30};
const STEPS_MAX = 800;

/** @typedef {ReturnType<typeof periodOf>} Period */

/** @param {string} day @param {number} days */
export const plus = (day, days) => new Date(Date.parse(day) + days * DAY_MS).toISOString().slice(0, 10);

/** The first day of a month. @param {string} day @param {number} months after that of `day` */
export const month = (day, months) => new Date(Date.UTC(+day.slice(0, 4), +day.slice(5, 7) - 1 + months)).toISOString().slice(0, 10);

/** @param {string} from @param {string} to */
const daysBetween = (from, to) => (Date.parse(to) - Date.parse(from)) / DAY_MS;

/** @param {Intl.DateTimeFormatOptions} options */
const format = (options) => new Intl.DateTimeFormat("en-GB", {timeZone: "UTC", ...options});
const DATE = format({day: "numeric", month: "short", year: "numeric"});

/** @param {string} day */
export const date = (day) => DATE.format(Date.parse(day));
/** @param {string} first @param {string} last */
export const dates = (first, last) => DATE.formatRange(Date.parse(first), Date.parse(last));
/** @param {string} time @param {string} timeZone */
export const moment = (time, timeZone) => format({dateStyle: "medium", timeStyle: "short", timeZone}).format(Date.parse(time));

/** Such as 2026-12-01 09:30:00, as fields and spreadsheets read it. @param {string} timeZone @returns {(time: string) => string} */
export function localTime(timeZone) {
  const local = new Intl.DateTimeFormat("sv-SE", {dateStyle: "short", timeStyle: "medium", timeZone});
  return (time) => local.format(Date.parse(time));
}

/** Each has a title, and gives its first and last day. @type {Record<string, [string, (today: string) => string[]]>} */
export const PRESETS = {
  today: ["Today", (today) => [today, today]],
  yesterday: ["Yesterday", (today) => [plus(today, -1), plus(today, -1)]],
  "7d": ["Last 7 days", (today) => [plus(today, -6), today]],
  "30d": ["Last 30 days", (today) => [plus(today, -29), today]],
  month: ["This month", (today) => [month(today, 0), today]],
  last_month: ["Last month", (today) => [month(today, -1), plus(month(today, 0), -1)]],
  year: ["This year", (today) => [`${today.slice(0, 4)}-01-01`, today]],
};

/** @param {string} zone */
export function todayIn(zone) {
  const parts = format({timeZone: zone, year: "numeric", month: "2-digit", day: "2-digit"}).formatToParts();
  return ["year", "month", "day"].map((type) => parts.find((part) => part.type === type)?.value).join("-");
}

/** `last` is inclusive and `to` exclusive. @param {URLSearchParams} address @param {string | null} ownZone */
export function periodOf(address, ownZone) {
  const zone = address.get("zone") ?? ownZone ?? "UTC";
  const today = todayIn(zone);
  const preset = address.has("from") ? "custom" : address.get("range") ?? "30d";
  const [from, last] = Object.hasOwn(PRESETS, preset)
    ? PRESETS[preset][1](today) : [address.get("from") ?? "", address.get("to") ?? today];
  const isDay = (/** @type {string} */ day) => /^\d{4}-\d\d-\d\d$/.test(day) && Date.parse(day) >= 0;
  if (!isDay(from) || !isDay(last) || last < from) throw new Error("The period needs a first and a last day, in that order.");
  const to = plus(last, 1);
  const days = daysBetween(from, to);
  const steps = Object.entries(STEP_DAYS).filter(([step, size]) => days / size <= STEPS_MAX && (days > size || step === "hour"))
    .map(([step]) => step);
  const step = steps.find((step) => step === address.get("by")) ?? (days <= 2 ? "hour" : days <= 120 ? "day" : "month");
  return {zone, today, preset, from, last, to, days, step, steps, isLive: from <= today && today <= last};
}

/** Months compare with months. A period that is not over compares with an equal part. @param {Period} period */
export function periodBefore({from, to, days, preset, isLive}) {
  const isMonths = from.endsWith("-01") && to.endsWith("-01") && ["custom", "last_month"].includes(preset);
  const months = preset === "year" ? 12 : preset === "month" ? 1 : isMonths ? Math.round(days / 30.4) : 0;
  const first = months ? month(from, -months) : plus(from, -days);
  const back = daysBetween(first, from);
  if (!isLive || back < days) return {from: first, to: from, title: dates(first, plus(from, -1))};
  // Older periods may be kept by the hour only.
  const unit = back <= 7 ? 60_000 : HOUR_MS;
  const until = new Date(Math.ceil((Date.now() - back * DAY_MS) / unit) * unit).toISOString();
  return {from: first, to: until, title: `${dates(first, plus(to, -1 - back))}, up to the same time`};
}

/**
 * Every step of a report, since one without clicks has no row.
 * @param {Period} period
 * @param {import("./types.js").Report} report
 */
export function stepsOf({step, zone, from, to, today, days}, report) {
  const steps = [];
  if (step === "hour") {
    const [begin, timeZone] = [Date.parse(report.from), zone];
    const full = format({day: "numeric", month: "short", hour: "2-digit", minute: "2-digit", timeZone});
    const brief = days > 1 ? full : format({timeStyle: "short", timeZone});
    for (let at = begin; at < Date.parse(report.to); at += HOUR_MS) {
      steps.push({key: String((at - begin) / HOUR_MS), label: brief.format(at), title: full.format(at), isAhead: at > Date.now()});
    }
    return {steps, keyOf: (/** @type {import("./types.js").Row} */ row) => String(Math.round((Date.parse(row.start) - begin) / HOUR_MS))};
  }
  const brief = format(step === "month" ? {month: "short", year: "numeric"} : {day: "numeric", month: "short"});
  const full = step === "month" ? brief : format({weekday: "short", day: "numeric", month: "short"});
  for (let day = from; day < to;) {
    const at = Date.parse(day);
    steps.push({key: day, label: brief.format(at), title: `${step === "week" ? "Week from " : ""}${full.format(at)}`, isAhead: day > today});
    day = step === "month" ? month(day, 1) : plus(day, step === "week" ? 7 - ((new Date(at).getUTCDay() + 6) % 7) : 1);
  }
  return {steps, keyOf: (/** @type {import("./types.js").Row} */ row) => row.local_start.slice(0, 10)};
}
