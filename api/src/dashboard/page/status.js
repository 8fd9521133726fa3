// The staff's first screen: whether all is well, what needs a person, and the live counts.

import {link, opened} from "./address.js";
import {billingFindings, overdueFindings} from "./billing.js";
import {budgetFindings} from "./budgets.js";
import {plus, todayIn} from "./calendar.js";
import {clusterFindings} from "./cluster.js";
import {card, h, heading, pill, reasonOf} from "./dom.js";
import {liveCards} from "./live.js";
import {qualityFindings} from "./quality.js";
import {forgotten, read} from "./requests.js";
import {areFiguresOld, liveFigures} from "./stream.js";
import {unknownCampaignFindings} from "./unknown_campaigns.js";
import {words} from "./words.js";

/** @import {Finding, Session, View} from "./types.js" */

const CHECK_EVERY_MS = 30_000;
const ANOMALIES_SHOWN = 3;

/** What the stream does not carry: an operation, a name, and its findings. @type {[string, string, () => Promise<Finding[]>][]} */
const CHECKS = [
  ["show_cluster", "the settings", settingsFindings],
  ["show_quality", "data quality", qualityFindings], ["list_anomalies", "spikes and drops", anomalyFindings],
  ["list_billing_runs", "the nightly run", billingFindings], ["list_invoices", "invoices", overdueFindings],
  ["list_unknown_campaigns", "unknown campaigns", unknownCampaignFindings],
];

/** @type {Finding[] | null} */
let checked = null;
let checkedAt = -Infinity;

/** The live figures never wait for these checks, which need PostgreSQL. @param {Session} session */
async function check({operations}) {
  if (performance.now() - checkedAt < CHECK_EVERY_MS && forgotten() < checkedAt) return;
  checkedAt = Infinity;
  const all = await Promise.all(CHECKS.filter(([needs]) => operations.includes(needs)).map(([, name, findings]) =>
    findings().catch((error) => [{text: `Could not check ${name}: ${reasonOf(error)}`, url: "/readyz", action: "See readiness"}])));
  [checked, checkedAt] = [all.flat(), performance.now()];
  dispatchEvent(new Event("figures"));
}

/** @returns {Promise<Finding[]>} */
async function settingsFindings() {
  /** @type {{findings?: string[]}} */
  const {findings = []} = await read("/v1/cluster");
  return findings.map((text) =>
    ({text: `${text[0].toUpperCase()}${text.slice(1)}.`, url: opened("cluster"), action: "See the cluster", isUrgent: text.startsWith("nothing is billed")}));
}

/** @returns {Promise<Finding[]>} */
async function anomalyFindings() {
  const today = todayIn("UTC");
  /** @type {{items: {state: string, severity: string, summary: string, campaign_id: string | null}[]}} */
  const {items} = await read(`/v1/anomalies?from=${plus(today, -1)}&to=${plus(today, 1)}`);
  return items.filter(({state, severity}) => state === "open" && severity === "critical").slice(0, ANOMALIES_SHOWN).map(({summary, campaign_id}) =>
    ({text: summary, url: opened("overview", {campaign: campaign_id, advertiser: null, range: "7d", from: null, to: null}), action: "See the clicks"}));
}

/** @param {Session} session @returns {Promise<View>} */
export async function statusView(session) {
  check(session);
  const figures = await liveFigures();
  /** @type {Finding[]} */
  const findings = [
    ...(areFiguresOld() ? [{text: "This node has stopped sending live figures.", url: "/readyz", action: "See readiness", isUrgent: true}] : []),
    ...(session.operations.includes("show_cluster") ? clusterFindings(figures) : []),
    ...(checked ?? []).filter(({isUrgent}) => isUrgent), ...budgetFindings(figures), ...(checked ?? []).filter(({isUrgent}) => !isUrgent),
    ...figures.missing.map((part) => ({text: `The live figures lack ${part.replace(/^\w+/, words)}`, url: "/readyz", action: "See readiness"})),
  ];
  findings.sort((a, b) => Number(b.isUrgent ?? false) - Number(a.isUrgent ?? false));
  const verdict = findings.length > 1 ? `${findings.length} things need a person` : findings.length ? "One thing needs a person" : checked ? "All is well" : "Checking";
  return {
    title: "Status",
    parts: [
      heading("Status", null),
      h("section.card", {id: "verdict", class: findings[0]?.isUrgent ? "urgent" : findings.length > 0 && "attention"},
        h("div", {role: "status"}, h("h3", {}, verdict)),
        findings.length ? h("ul.findings", {}, findings.map(line))
          : checked && h("p.note", {}, "Clicks are counted, no running campaign is beyond its budget, and no check has found anything.")),
      session.role === "operator" && !figures.outcomes.read && firstSteps(),
      ...liveCards(session, figures),
    ],
  };
}

const firstSteps = () => card("first-steps", "First steps", null, h("ol", {},
  h("li", {}, link(opened("advertisers"), {}, "Create an advertiser"), "."),
  h("li", {}, "Click its name, and create its campaign."),
  h("li", {}, "Add an ad to the campaign, and paste the ad's tracker into the creative."),
  h("li", {}, "Send the advertiser a sign-in link from its page under Advertisers.")));

/** @param {Finding} finding */
const line = ({text, url, action, isUrgent}) => h("li", {}, isUrgent ? pill("due", "Urgent") : pill("slow", "Check"), h("p", {}, text),
  url.startsWith("/?") ? link(url, {}, action) : h("a", {href: url}, action));
