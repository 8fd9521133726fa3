//! A day's bill as one hash, with the files it was computed from.

use clicktally_database::billing::Usage;
use clicktally_proto::signed_price::click_price;
use sha2::{Digest, Sha256};

use crate::bill::{BilledUsage, TermsTimeline};

/// SHA-256 over the files, the clicks of each campaign, terms and price, and what is billed for them. `billed` is in
/// the order of a bill.
///
/// The hash covers what is billed, but not the budgets that allow it. The remaining budget changes with each bill of
/// another day, mostly without any effect on this day.
pub fn bill_hash(manifest_sha256: &str, billed: &[BilledUsage], terms: &TermsTimeline) -> String {
    assert!(
        billed.is_sorted_by_key(|billed| (billed.usage.campaign_id, billed.usage.terms_revision)),
        "equal bills are hashed in the same order"
    );
    let mut hasher = Sha256::new();
    hasher.update(format!("{manifest_sha256}\n"));
    for BilledUsage { usage, billed_clicks, amount_micros, unbilled_cause } in billed {
        let Usage { campaign_id, terms_revision, signed_price, clicks, invalid_clicks, .. } = usage;
        let cause = unbilled_cause.map_or("", |cause| cause.as_str());
        hasher.update(format!(
            "{campaign_id} {terms_revision} {clicks} {invalid_clicks} {billed_clicks} {amount_micros} {cause}"
        ));
        if let Some(agreed) = terms.get(*campaign_id, *terms_revision) {
            let price_micros = click_price(*signed_price, agreed.cost_per_click_micros);
            hasher.update(format!(" {} {} {price_micros}", agreed.advertiser_id, agreed.currency));
        }
        hasher.update("\n");
    }
    hex::encode(hasher.finalize())
}
