//! Leaves out the words for no value, and the optional values that cannot be stored. Notes the latter for the sender.

use clicktally_fraud_marks::sender::last_public_address;
use clicktally_proto::click::shared_id::is_no_value;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::limits::USER_AGENT_BYTES_MAX;
use clicktally_proto::money::Micros;
use clicktally_proto::text::decimal::{Finer, parse_scaled};

use super::IncomingClick;

/// Stands for the fields that this version does not know, among those that were left out.
const UNKNOWN_FIELDS: &str = "unknown_fields";

/// Returns the cost in micros.
pub(super) fn drop_unusable(incoming: &mut IncomingClick<'_>) -> Micros {
    for required in [&mut incoming.timestamp, &mut incoming.campaign_id, &mut incoming.ad_id] {
        required.take_if(|text| is_no_value(text.as_bytes()));
    }
    for (field, value) in [("user_agent", &mut incoming.user_agent), ("cost_per_click", &mut incoming.cost_per_click)] {
        incoming.dropped.extend(value.take_if(|text| is_no_value(text.as_bytes())).map(|_| (field, Unusable::NoValue)));
    }
    let IncomingClick {
        user_id, ip_address, device_type, country, region, ad_format, impression_token, dropped, ..
    } = incoming;
    if let Some(address) = ip_address.as_deref().and_then(last_public_address) {
        *ip_address = Some(address.to_string().into());
        dropped.push(("ip_address", Unusable::List));
    }
    for (field, value) in [
        ("user_id", user_id),
        ("ip_address", ip_address),
        ("device_type", device_type),
        ("country", country),
        ("region", region),
        ("ad_format", ad_format),
        ("impression_token", impression_token),
    ] {
        if let Some(fault) = value.as_deref().and_then(|text| Unusable::of_text(field, text)) {
            dropped.push((field, fault));
            *value = None;
        }
    }
    let cost = incoming.cost_per_click.as_deref().map_or(Some(0), |text| parse_scaled(text, 6, Finer::Refuse).ok());
    let cost = cost.filter(|micros| Unusable::of_cost(*micros).is_none());
    dropped.extend(cost.is_none().then_some(("cost_per_click", Unusable::Invalid)));
    let is_cut = incoming.user_agent.as_ref().is_some_and(|agent| agent.len() > USER_AGENT_BYTES_MAX);
    dropped.extend(is_cut.then_some(("user_agent", Unusable::Cut)));
    dropped.extend(incoming.others.too_many.is_some().then_some((UNKNOWN_FIELDS, Unusable::NoRoom)));
    cost.unwrap_or(0)
}
