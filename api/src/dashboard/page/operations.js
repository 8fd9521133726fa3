// Starts the sections of the staff's page that the caller's role has left in it.

import {showBudgets} from "./budgets.js";
import {listenForCampaign, offerCampaigns} from "./campaign.js";
import {showCluster, showRegions} from "./cluster.js";
import {beginFraud} from "./fraud.js";
import {listInvoices} from "./invoices.js";
import {showLive} from "./live.js";
import {beginQuality} from "./quality.js";
import {beginReconciliation} from "./reconciliation.js";
import {follow} from "./stream.js";
import {at, say} from "./words.js";

export function beginOperations() {
  if (at("live")) {
    follow((/** @type {any} */ figures) => {
      showLive(figures);
      showBudgets(figures.budgets);
      if (!at("cluster")) return;
      showCluster(figures.cluster);
      showRegions(figures.regions);
    });
  }
  if (at("campaign")) {
    listenForCampaign();
    offerCampaigns().catch((error) => say(at("campaign-says"), error.message));
  }
  if (at("fraud")) beginFraud();
  if (at("quality")) beginQuality();
  if (at("reconciliation")) beginReconciliation();
  listInvoices();
}
