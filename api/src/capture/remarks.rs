//! What the sender of accepted clicks must know, because its mistake would otherwise cost money in silence.

use std::collections::BTreeMap;

use clicktally_capture::arrival::Arrival;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::event_time::WINDOW_MS;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::near_id::remedy;
use serde::Serialize;
use utoipa::ToSchema;

pub(crate) const CAMPAIGNS_NAMED_MAX: usize = 10;

#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Remarks {
    /// Optional fields whose values could not be used, with the reason. Their clicks are stored without them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dropped_fields: BTreeMap<&'static str, String>,
    /// Up to ten campaigns that do not exist, each with the campaign that may be meant, or null. Their clicks are stored,
    /// and are billed once finance has assigned them. Sent again under the right campaign, they would be further clicks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unknown_campaigns: BTreeMap<String, Option<String>>,
    /// For people: what needs attention.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(skip)]
    unknown: BTreeMap<CampaignId, String>,
    /// The warnings of single clicks, by their positions in the request.
    #[serde(skip)]
    pub(super) of_clicks: BTreeMap<usize, String>,
}

/// Whether the window of a click is final before it arrives.
pub(super) fn is_too_old(arrival: &Arrival<'_>, event_time_ms: u64) -> bool {
    let age_ms = arrival.now_ms.saturating_sub(event_time_ms);
    age_ms > WINDOW_MS && arrival.rules.iter().all(|rules| age_ms > rules.allowed_lateness_ms + WINDOW_MS)
}

impl Remarks {
    pub(super) fn note(&mut self, click: &Click, lacks_campaign: bool, dropped: &[(&'static str, Unusable)]) {
        for (field, why) in dropped {
            self.dropped_fields.entry(field).or_insert_with(|| why.to_string());
        }
        if lacks_campaign && self.unknown.len() < CAMPAIGNS_NAMED_MAX {
            let written = || TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written();
            self.unknown.entry(click.campaign_id).or_insert_with(written);
        }
    }

    pub(super) fn warn_of(
        &mut self,
        index: usize,
        lacks_campaign: bool,
        dropped: &[(&str, Unusable)],
        is_too_old: bool,
    ) {
        let unknown =
            lacks_campaign.then(|| "its campaign does not exist, so it is stored but not billed yet".to_owned());
        let late = is_too_old.then(|| "it is so old that reports miss it until its day is billed".to_owned());
        let dropped = dropped.iter().map(|(field, why)| format!("{field} {why}"));
        let warnings = Vec::from_iter(unknown.into_iter().chain(late).chain(dropped));
        if !warnings.is_empty() {
            self.of_clicks.insert(index, warnings.join("; "));
        }
    }

    pub(super) fn warn_of_shared_id(&mut self, index: usize) {
        const SHARED: &str = "an earlier click has the same event_id with another user and time, so this one is not \
            counted: give each click an id of its own, or none";
        self.of_clicks
            .entry(index)
            .and_modify(|text| *text = format!("{SHARED}; {text}"))
            .or_insert_with(|| SHARED.into());
        if !self.warnings.iter().any(|warning| warning == SHARED) {
            self.warnings.push(SHARED.to_owned());
        }
    }

    /// `clicks`: all that were accepted. `near`: the campaign that a name may mean.
    pub(super) fn finish(&mut self, clicks: &[Click], arrival: &Arrival<'_>, near: impl Fn(&str) -> Option<String>) {
        for name in std::mem::take(&mut self.unknown).into_values() {
            let meant = near(&name);
            let remedy = remedy(meant.as_deref());
            self.warnings.push(format!(
                "the campaign '{name}' does not exist, so its clicks are stored but not billed yet: {remedy}"
            ));
            self.unknown_campaigns.insert(name, meant);
        }
        let newest_ms = clicks.iter().map(|click| click.event_time_ms).max();
        if let Some(newest_ms) = newest_ms.filter(|newest_ms| is_too_old(arrival, *newest_ms)) {
            self.warnings.push(format!(
                "every click is at least {} minutes old, so reports and live counts miss it until its day is billed: if \
                 timestamp is a local time, add its offset",
                (arrival.now_ms - newest_ms) / WINDOW_MS
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::event_time::EventTimeRules;
    use clicktally_proto::identity::shard_key::Partitioner;

    use super::*;

    #[test]
    fn a_sender_is_told_of_an_unknown_campaign_and_of_a_request_in_which_every_click_is_late() {
        let (rules, now_ms) = ([EventTimeRules::default()], 600 * WINDOW_MS);
        let arrival = Arrival { now_ms, partitioner: Partitioner::new(1), rules: &rules, behind_max_ms: u64::MAX };
        let told = |minutes_ago: [u64; 2], lacks_campaign| {
            let clicks = minutes_ago.map(|ago| Click {
                event_time_ms: now_ms - ago * WINDOW_MS,
                campaign_text: "Spring".to_owned(),
                ..Click::default()
            });
            let mut remarks = Remarks::default();
            clicks.iter().for_each(|click| remarks.note(click, lacks_campaign, &[]));
            remarks.finish(&clicks, &arrival, |name| Some(name.to_lowercase()));
            remarks
        };
        assert_eq!(serde_json::to_string(&told([0, 300], false)).unwrap(), "{}");
        assert!(told([301, 300], false).warnings[0].contains("300 minutes old"));
        let unknown = told([0, 0], true);
        assert_eq!(unknown.unknown_campaigns, [("Spring".to_owned(), Some("spring".to_owned()))].into());
        assert!(matches!(&unknown.warnings[..], [only] if only.ends_with("did you mean 'spring'?")));
    }
}
