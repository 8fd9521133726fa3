// One advertiser: its balance, credit, campaigns, statement and access. An advertiser sees its own as its account.

import {endAccess, makeSignInLink} from "./access.js";
import {addAdjustment, recordDeposit, recordRefund} from "./account_forms.js";
import {address, link, opened} from "./address.js";
import {makePostback} from "./ads.js";
import {editAdvertiser} from "./advertisers.js";
import {newCampaign} from "./campaign_form.js";
import {budgetsOf} from "./campaign_list.js";
import {freeOf, gauge, stateOf} from "./delivery.js";
import {button, card, grid, h, heading, problem, tile} from "./dom.js";
import {sum} from "./invoice_list.js";
import {read, readAll} from "./requests.js";
import {adjustmentsCard, daysQuery, statementCard} from "./statement.js";
import {count, money} from "./words.js";

/** @import {Advertiser, Budget, Money, Session, View} from "./types.js" */
/** @typedef {Record<"balance" | "not_invoiced" | "unused_deposits", Money>} Balance */

const CAMPAIGNS_MAX = 20;

/** @param {Money} amount */
const micros = ({amount_micros}) => BigInt(amount_micros);

/** @param {Session} session @returns {Promise<View>} */
export async function customerView(session) {
  const id = session.advertiser_id ?? address().get("advertiser");
  if (!id) throw new Error("The address names no advertiser.");
  const path = `/v1/advertisers/${encodeURIComponent(id)}`;
  const statementPath = `${path}/statement?limit=1000${daysQuery()}`;
  /** @type {[Advertiser, {balances: Balance[]}, {items: any[], isCut: boolean}, {items: any[]}, {items: Budget[], isCut: boolean} | Error]} */
  const [advertiser, {balances}, statement, pending, budgets] = await Promise.all([
    read(path), read(statementPath), readAll(statementPath), readAll(`${path}/adjustments?state=pending&limit=1000`),
    budgetsOf({advertiser: id}).catch((error) => error),
  ]);
  const name = advertiser.name || id;
  const campaigns = budgets instanceof Error ? [] : budgets.items;
  const currency = (advertiser.credit_limit ?? campaigns[0]?.budget ?? balances[0]?.balance)?.currency;
  const deposits = balances.filter(({unused_deposits}) => micros(unused_deposits) > 0n);
  /** @type {(operation: string, text: string, onclick: () => unknown, kind?: string) => import("./dom.js").Child} */
  const action = (operation, text, onclick, kind) => session.operations.includes(operation) && button(text, onclick, {class: kind});
  const place = advertiser.address && `${advertiser.address.city}, ${advertiser.address.country}`;
  return {
    title: session.advertiser_id ? "Account" : name,
    parts: [
      heading(name, [id, place, advertiser.email].filter(Boolean).join(" · "),
        action("patch_advertiser", "Edit", () => editAdvertiser(advertiser)),
        deposits.length > 0 && action("record_refund", "Record refund", () => recordRefund(path, name, deposits[0].balance.currency)),
        action("add_adjustment", "Add adjustment", () => addAdjustment(path, name, currency)),
        action("record_deposit", "Record deposit", () => recordDeposit(path, name, currency), "primary")),
      !place && h("p.notice", {}, "No address is known, so no invoice can be issued."),
      advertiser.credit_exceeded && h("p.notice", {id: "exceeded"},
        `Budgets and charges exceed the credit by ${money(advertiser.credit_exceeded)}. Ads are served until their budgets are spent.`),
      h("div.quarters", {id: "sums"},
        tile("Balance", balances.map(({balance}) => balanceText(balance)).join(", ") || "Nothing"),
        tile("Unused deposits", sum(deposits, "unused_deposits"), deposits.length > 0 && "The next invoices use them."),
        tile("Credit available", advertiser.credit_available ? money(advertiser.credit_available) : "No limit set",
          advertiser.credit_limit ? `Without tax. The limit is ${money(advertiser.credit_limit)}.` : "Only operators change budgets."),
        tile("Spent", budgets instanceof Error || budgets.isCut ? "Unknown" : sum(campaigns, "spent"), "By all campaigns, without tax.")),
      adjustmentsCard(session, path, pending.items),
      card("customer-campaigns", "Campaigns",
        h("div.tools", {}, link(opened("overview"), {}, "Reports"), link(opened("invoices"), {}, "Invoices"),
          action("create_campaign", "New campaign", () => newCampaign(new Map([[id, name]]), id, currency))),
        budgets instanceof Error ? problem(budgets) : campaignRows(session, campaigns)),
      statementCard(session, path, statement),
      session.operations.includes("create_sign_in_link") && card("customer-access", "Access", null,
        h("p.note", {}, "A link signs the advertiser in to its page. A postback lets its shop report conversions."),
        h("div.tools", {}, button("Sign-in link", () => makeSignInLink(path, name)), action("make_postback", "Postback", () => makePostback(session, path, name)),
          session.has_webhooks && link(opened("webhook"), {class: "button"}, "Webhook"), button("End access", () => endAccess(path, name)))),
    ],
  };
}

/** @param {Money} balance */
function balanceText(balance) {
  if (micros(balance) >= 0n) return `${money(balance)}${micros(balance) ? " owed" : ""}`;
  return `${money({...balance, amount_micros: -micros(balance)})} in credit`;
}

/** Running campaigns come first. @param {Session} session @param {Budget[]} campaigns */
function campaignRows(session, campaigns) {
  const ordered = [...campaigns].sort((a, b) => Number(b.state === "active") - Number(a.state === "active") || a.name.localeCompare(b.name));
  const rows = ordered.slice(0, CAMPAIGNS_MAX).map((budget) => {
    const free = freeOf(budget);
    return [
      link(opened("campaign", {campaign: budget.campaign_id}), {}, budget.name || budget.campaign_id), stateOf(budget).pill,
      h("span", {}, money(budget.spent), gauge(budget.spent, budget.budget), free && h("small.note", {}, `${money(free)} given away`)), money(budget.budget),
    ];
  });
  return [
    rows.length ? grid("Campaigns", ["Campaign", "State", "#Spent", "#Budget"], rows) : h("p.note", {}, "There are no campaigns yet."),
    campaigns.length > CAMPAIGNS_MAX && h("p.note.small", {}, link(opened(session.advertiser_id ? "overview" : "budgets"), {}, `All ${count(campaigns.length)} campaigns`)),
  ];
}
