// The clicks that nobody is billed for because their campaign had no terms, and finance's decisions about them.

import {opened} from "./address.js";
import {dates} from "./calendar.js";
import {button, card, grid, h} from "./dom.js";
import {openForm, wholeNumber} from "./form.js";
import {read} from "./requests.js";
import {count} from "./words.js";

/**
 * @typedef {{campaign_id: string, clicks: number, first_day: string, last_day: string, near_match: string | null}} Name
 * @typedef {{decision_id: string, campaign_id: string | null, assigned_to: string | null, advertiser_id: string | null, clicks: number, first_day: string,
 *   last_day: string, decided_by: string, reason: string, withdrawn_by: string | null, withdrawn_reason: string | null}} Decision
 */

const PATH = "/v1/billing/unknown_campaigns";
const REASON = {name: "reason", label: "Reason", required: true, isWide: true};

/** @returns {Promise<{open_clicks: number, open_names: number, items: Name[], decisions: Decision[]}>} */
const unknown = () => read(PATH);
/** @param {number} clicks */
const clicksText = (clicks) => (clicks === 1 ? "1 click" : `${count(clicks)} clicks`);
/** @param {object} fixed @returns {import("./form.js").Form["save"]} */
const decision = (fixed) => ({values, request}) => request("POST", `${PATH}/decisions`, {...values, ...fixed});

/** @param {Name} name */
const assign = ({campaign_id, clicks, near_match}) => openForm({
  title: `Assign ${campaign_id}`, action: "Assign",
  note: `The next nightly run bills ${clicksText(clicks)} to the campaign, within its budgets. Correct the sender too: clicks of further days are open again.`,
  fields: [{name: "assign_to", label: "Campaign id", value: near_match, required: true, isWide: true}, REASON],
  save: decision({campaign_id}),
});

/** @param {Name} name */
const writeOff = ({campaign_id, clicks}) => openForm({
  title: `Write off ${campaign_id}`, action: "Write off", note: `Nobody pays for ${clicksText(clicks)}.`, fields: [REASON],
  save: decision({campaign_id, write_off: true}),
});

const writeOffSmall = () => openForm({
  title: "Write off small names", action: "Write off",
  fields: [{name: "at_most_clicks", label: "Every name with at most so many clicks", required: true, read: wholeNumber, isWide: true}, REASON],
  save: decision({write_off: true}),
});

/** @param {Decision} decided */
const withdraw = ({decision_id, campaign_id, clicks, assigned_to}) => openForm({
  title: `Withdraw the decision on ${campaign_id ?? "small names"}`, action: "Withdraw", fields: [REASON],
  note: `${clicksText(clicks)} will be open again.${assigned_to ? ` The next nightly run credits ${assigned_to} with what it was billed for them.` : ""}`,
  save: ({values, request}) => request("POST", `${PATH}/decisions/${decision_id}/withdraw`, values),
});

/** Nothing is shown while there has never been such a click. @param {import("./types.js").Session} session */
export async function unknownCampaignsCard({operations}) {
  const {open_clicks, open_names, items, decisions} = await unknown();
  if (!items.length && !decisions.length) return null;
  const mayDecide = operations.includes("decide_unknown_campaign");
  /** @param {string} text @param {string} about @param {() => void} open */
  const action = (text, about, open) => mayDecide && button(text, open, {class: "quiet", "aria-label": `${text} ${about}`});
  return card("unknown-campaigns", "Unknown campaigns", mayDecide && open_names > 1 && button("Write off small names", writeOffSmall),
    h("p.note", {}, open_clicks ? `Nobody is billed for ${clicksText(open_clicks)}, because no campaign of that name had terms.` : "No click is open."),
    items.length > 0 && grid("Open clicks", ["Name", "Days (UTC)", "#Clicks", "#Decision"], items.map((name) => [
      h("span", {}, name.campaign_id, name.near_match && h("small.note", {}, name.near_match === name.campaign_id ? "created after these clicks" : `near ${name.near_match}`)),
      dates(name.first_day, name.last_day), count(name.clicks),
      h("span", {}, action("Assign", name.campaign_id, () => assign(name)), action("Write off", name.campaign_id, () => writeOff(name))),
    ])),
    open_names > items.length && h("p.note.small", {}, `The ${items.length} largest of ${count(open_names)} names.`),
    decisions.length > 0 && h("p.note", {}, "The newest decisions:"),
    decisions.length > 0 && grid("Decisions", ["Decided", "Days (UTC)", "#Clicks", "#Undo"], decisions.map((decided) => {
      const what = `${decided.campaign_id ?? "Small names"}: ${decided.assigned_to ? `assigned to ${decided.assigned_to} of ${decided.advertiser_id}` : "written off"}`;
      return [
        h("span", {}, what, h("small.note", {}, `${decided.decided_by}: ${decided.reason}`)), dates(decided.first_day, decided.last_day), count(decided.clicks),
        decided.withdrawn_by ? h("span", {}, "Withdrawn", h("small.note", {}, `${decided.withdrawn_by}: ${decided.withdrawn_reason}`))
          : action("Withdraw", what, () => withdraw(decided)) || "In force",
      ];
    })));
}

/** @returns {Promise<import("./types.js").Finding[]>} */
export async function unknownCampaignFindings() {
  const {open_clicks, open_names, items} = await unknown();
  const text = `Nobody is billed for ${clicksText(open_clicks)} of the unknown campaign ${items[0]?.campaign_id}${open_names > 1 ? ` and ${count(open_names - 1)} other ${open_names > 2 ? "names" : "name"}` : ""}.`;
  return open_clicks ? [{text, url: opened("billing"), action: "Decide"}] : [];
}
