// The views of operators and finance, in the order of their navigation.

import {advertiserList} from "./advertisers.js";
import {billingView} from "./billing.js";
import {budgetsView} from "./budgets.js";
import {clusterView} from "./cluster.js";
import {fraudView} from "./fraud.js";
import {qualityView} from "./quality.js";
import {statusView} from "./status.js";

/** @import {Entry, Session} from "./types.js" */

/** @param {Session} session @param {Record<string, Entry>} common the advertiser's views @returns {Record<string, Entry>} */
export function staffViews({role}, common) {
  const billing = {show: billingView, needs: "list_billing_runs", title: "Billing"};
  const views = {
    status: {show: statusView, needs: "follow", title: "Status", follows: true},
    advertisers: {show: advertiserList, needs: "list_advertisers", edits: "patch_advertiser", title: "Advertisers"},
    billing,
    budgets: {show: budgetsView, needs: "follow", edits: "create_campaign", title: "Budgets", follows: true},
    ...common,
    overview: {...common.overview, title: "Reports"},
    customer: {...common.customer, title: undefined, under: ["advertisers"]},
    webhook: {...common.webhook, title: undefined, under: ["advertisers"]},
    fraud: {show: fraudView, needs: "show_fraud_rates", title: "Fraud"},
    quality: {show: qualityView, needs: "show_quality", edits: "check_link", title: "Quality"},
    cluster: {show: clusterView, needs: "show_cluster", title: "Cluster", follows: true},
  };
  return {...(role === "finance" && {billing}), ...views};
}
