//! A row as `POST /v1/clicks` takes it. `watch` and `import` both pass this form to the gate of capture.

use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{
    EVENT_ID_BYTES_MAX, IMPRESSION_TOKEN_BYTES_MAX, LABEL_BYTES_MAX, USER_AGENT_BYTES_MAX, USER_ID_BYTES_MAX,
};
use clicktally_proto::text::time::format_time;
use serde::Serialize;

const TEXT_BYTES_MAX: usize =
    EVENT_ID_BYTES_MAX + USER_AGENT_BYTES_MAX + USER_ID_BYTES_MAX + IMPRESSION_TOKEN_BYTES_MAX + 8 * LABEL_BYTES_MAX;
/// The longest click as JSON: a control character takes six bytes, and 1 KiB is for names and numbers.
pub(crate) const CLICK_BYTES_MAX: usize = 6 * TEXT_BYTES_MAX + 1_024;

#[derive(Serialize)]
struct SentClick<'a> {
    event_id: &'a str,
    timestamp: String,
    ad_id: String,
    /// Without one, the cluster takes the campaign that the catalogue has for the ad.
    #[serde(skip_serializing_if = "Option::is_none")]
    campaign_id: Option<String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    user_agent: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    ip_address: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    country: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    region: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    device_type: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    ad_format: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    user_id: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    impression_token: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    publisher: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    consent: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cost_per_click: Option<String>,
}

/// One JSON object, without empty fields.
pub fn click_json(row: &ClickRow) -> String {
    let cost = row.cost_per_click_micros;
    let sent = SentClick {
        event_id: &row.event_id,
        timestamp: format_time(row.time_ms),
        ad_id: row.ad.written(),
        campaign_id: row.campaign.as_ref().map(TextId::written),
        user_agent: &row.user_agent,
        ip_address: &row.ip_address,
        country: &row.country,
        region: &row.region,
        device_type: &row.device_type,
        ad_format: &row.ad_format,
        user_id: &row.user_id,
        impression_token: &row.impression_token,
        publisher: &row.publisher,
        consent: &row.consent,
        cost_per_click: (cost > 0).then(|| format!("{}.{:06}", cost / 1_000_000, cost % 1_000_000)),
    };
    // A struct of texts always has a JSON form.
    serde_json::to_string(&sent).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clicktally_capture::click_fields::IncomingClick;
    use clicktally_foreign_logs::click_row::{ClickRules, NamedFields};
    use clicktally_foreign_logs::columns::Columns;
    use clicktally_foreign_logs::json_row;
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_row_keeps_every_field_of_the_api() {
        let value = |field: &'static str| match field {
            "timestamp" => "2026-09-21T14:13:20.123Z",
            "ip_address" => "192.0.2.1",
            "cost_per_click" => "0.420000",
            other => other,
        };
        let posted: Value = IncomingClick::FIELDS.into_iter().map(|field| (field, value(field))).collect();
        let fields = json_row::parse(posted.to_string().as_bytes()).unwrap();
        let named = NamedFields { columns: &Columns::default(), fields: &fields };
        let sent = click_json(&ClickRules::default().click(1, b"", &named).unwrap());
        assert_eq!(serde_json::from_str::<Value>(&sent).unwrap(), posted);
    }
}
