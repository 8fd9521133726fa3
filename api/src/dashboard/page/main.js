// Joins the parts of the page. All data comes by the public interface.

import {showBudgets} from "./budgets.js";
import {listenForCampaign, offerCampaigns} from "./campaign.js";
import {showCluster} from "./cluster.js";
import {beginFraud} from "./fraud.js";
import {listInvoices} from "./invoices.js";
import {showLive} from "./live.js";
import {beginReconciliation} from "./reconciliation.js";
import {follow} from "./stream.js";
import {at, say} from "./words.js";

follow((figures) => {
  showLive(figures);
  showBudgets(figures.budgets);
  showCluster(figures.cluster);
});
listenForCampaign();
offerCampaigns().catch((error) => say(at("campaign-says"), error.message));
beginFraud();
beginReconciliation();
listInvoices();
