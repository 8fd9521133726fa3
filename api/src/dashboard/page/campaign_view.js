// One campaign: its state, budget, plan and terms, its figures, and its invalid clicks.

import {link, opened, redraw} from "./address.js";
import {moment} from "./calendar.js";
import {billedEver, gauge, paceOf, stateOf, useOf} from "./delivery.js";
import {card, facts, h, notify, problem, reasonOf} from "./dom.js";
import {invalidClicks} from "./invalid_clicks.js";
import {questionOf} from "./question.js";
import {forget, read} from "./requests.js";
import {summary} from "./summary.js";
import {chips, dateFields, periodChoices, periodLine} from "./toolbar.js";
import {ask, money, share, words} from "./words.js";

/** @import {Budget, Campaign, Money, Session, View} from "./types.js" */

/** @param {Session} session @returns {Promise<View>} */
export async function campaignView(session) {
  const question = questionOf(session);
  const id = question.campaign;
  if (!id) throw new Error("The address names no campaign.");
  const path = `/v1/campaigns/${encodeURIComponent(id)}`;
  /** @type {[Campaign, Budget, Awaited<ReturnType<typeof billedEver>>]} */
  const [campaign, status, billed] = await Promise.all([read(path), read(`${path}/budget`), billedEver(question.subject)]);
  const budget = {...status, state: campaign.state};
  const title = campaign.name || id;
  const {pill, why} = stateOf(budget);
  const parts = await Promise.all([
    summary(question, Promise.resolve(() => title), budget.today?.budget), invalidClicks(session, question, budget),
  ]).catch((error) => [problem(error)]);
  return {
    title, isLive: true,
    parts: [
      h("div.head.top", {},
        h("div", {}, h("h2", {}, title), h("p.note", {id: "campaign-state", role: "status"}, pill, ` ${why}`)),
        h("div.tools", {}, link(opened("overview", {campaign: id}), {class: "button"}, "Analyse"), switchOf(session, path, campaign))),
      h("div.thirds", {id: "plan"}, budgetCard(campaign, budget, billed.get(id)), todayCard(budget), termsCard(campaign, question.period.zone)),
      h("div.head", {id: "period"}, periodLine(question), h("div.tools", {}, periodChoices(session, question))),
      dateFields(question), chips(question), ...parts,
    ],
  };
}

/** @param {Session} session @param {string} path @param {Campaign} campaign */
function switchOf({operations}, path, {state}) {
  const [action, text] = state === "active" ? ["pause", "Pause campaign"] : ["resume", "Resume campaign"];
  const onclick = async () => {
    document.getElementById("view")?.setAttribute("aria-busy", "true");
    await ask(`${path}/${action}`, {method: "POST"}).then(() => notify(""), (error) => notify(`Could not ${action}: ${reasonOf(error)}`, true));
    forget();
    redraw();
  };
  return state !== "archived" && operations.includes(`${action}_campaign`) && h("button.primary", {type: "button", onclick}, text);
}

/** @param {Money} part @param {Money | null} all */
const amount = (part, all) => h("p.amount", {}, h("strong", {}, money(part)), all && ` of ${money(all)}`);

/** @param {Campaign} campaign @param {Budget} budget @param {Money | null | undefined} billed */
function budgetCard({delivery}, budget, billed) {
  const {used, left} = useOf(budget, billed);
  const [begins, ends] = [Date.parse(delivery?.begins_at ?? ""), Date.parse(delivery?.ends_at ?? "")];
  const gone = ends > begins ? Math.round(100 * Math.min(1, Math.max(0, (Date.now() - begins) / (ends - begins)))) : undefined;
  return card("budget", "Budget", null, amount(used, budget.budget), gauge(used, budget.budget, gone),
    facts([["Left", money(left)], ["Billed so far", billed && money(billed)], ["Time gone", gone != null && `${gone}%`]]));
}

/** @param {Budget} budget */
function todayCard(budget) {
  if (!budget.today) return card("today", "Today", null, h("p.note", {}, "This campaign has no daily budget and no plan."));
  const {spent, planned, planned_by_now, budget: daily} = budget.today;
  const all = planned ?? daily;
  return card("today", "Today", null, amount(spent, all),
    all && gauge(spent, all, planned_by_now ? share(planned_by_now.amount_micros, all.amount_micros) : undefined),
    facts([["Planned by now", planned_by_now && money(planned_by_now)], ["Pace", paceOf(budget).text], ["Daily budget", daily && money(daily)]]));
}

/** @param {Campaign} campaign @param {string} zone */
function termsCard({cost_per_click, delivery, planned}, zone) {
  const bound = (/** @type {string} */ time) => Date.parse(time) > 0 && moment(time, zone);
  return card("terms", "Terms", null, h("p.amount", {}, h("strong", {}, money(cost_per_click, 6)), " a click"),
    delivery && facts([
      ["Begins", bound(delivery.begins_at)], ["Ends", bound(delivery.ends_at) || "never"],
      ["Pacing", typeof delivery.pacing === "string" ? words(delivery.pacing) : "by the hour"], ["Days go by", words(delivery.time_zone)],
    ]),
    planned.map((terms) => h("p.note.small", {},
      `From ${moment(terms.effective_from, zone)}: ${money(terms.cost_per_click, 6)} a click, budget ${money(terms.budget)}.`)));
}
