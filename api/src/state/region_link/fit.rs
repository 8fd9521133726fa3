//! Whether a secondary's settings fit the primary's. The primary, the secondary and `doctor` share this rule.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::region::RegionProgress;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

/// An older heartbeat does not show a region's present settings.
const HEARD_WITHIN_MS: u64 = 60_000;

/// What regions compare. It holds no secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionFit {
    pub name: String,
    pub number: u32,
    pub groups: u32,
    pub secondaries: Vec<String>,
    pub settings: CaptureSettings,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CaptureSettings {
    /// A fingerprint of the keys.
    pub link_keys: String,
    /// A fingerprint of the names of `[[sources]]`, or without any, of whether senders need keys.
    pub sources: String,
    pub truncates_addresses: bool,
    /// A secondary has failed to copy from the primary for about a minute.
    pub is_copy_stalled: bool,
}

pub fn fingerprint(value: &impl Serialize) -> String {
    hex::encode(&Sha256::digest(serde_json::to_vec(value).unwrap_or_default())[..8])
}

/// `self` is the primary. Each sentence names the secondary and a remedy.
impl RegionFit {
    pub fn misfits(&self, secondary: &RegionFit) -> Vec<String> {
        let (ours, theirs) = (&self.settings, &secondary.settings);
        let mut misfits = self.counting_misfits(secondary);
        misfits.extend(named(&secondary.name, [
            (
                ours.link_keys != theirs.link_keys,
                "has other link keys than the primary, so it refuses some links and prices: leave [capture] \
                 link_keys empty there, and give every node of the primary the same file",
            ),
            (
                ours.sources != theirs.sources,
                "has other names of sources than the primary, so a click that is sent to both may count twice: give \
                 both the same [[sources]], and an [access] file to both or neither",
            ),
            (
                ours.truncates_addresses != theirs.truncates_addresses,
                "differs from the primary in [privacy] truncate_addresses: give both the same value",
            ),
            (
                theirs.is_copy_stalled,
                "fails to copy ads, link keys, opt-outs and erasures from the primary: run `clicktally doctor` there",
            ),
        ]));
        misfits
    }

    /// The misfits that lose clicks or leave budgets open.
    pub(super) fn counting_misfits(&self, secondary: &RegionFit) -> Vec<String> {
        let groups = format!(
            "has {} groups and the primary {}, so its clicks reach the wrong shards: found it again with the \
             primary's [cluster] groups",
            secondary.groups, self.groups
        );
        named(
            &secondary.name,
            [
                (self.groups != secondary.groups, groups.as_str()),
                (
                    self.number == secondary.number,
                    "mints the same click ids as the primary: change its [region] number",
                ),
                (
                    !self.secondaries.contains(&secondary.name),
                    "is not in the primary's [region] secondaries, so budgets and billing do not wait for it: add it \
                 there",
                ),
            ],
        )
    }

    /// The same from a region's newest heartbeat.
    pub(super) fn misfits_of_heard(
        &self,
        region: &RegionProgress,
        all: &[RegionProgress],
        now_ms: UnixMillis,
    ) -> Vec<String> {
        let is_heard = |region: &RegionProgress| now_ms.saturating_sub(region.arrived_ms) < HEARD_WITHIN_MS;
        if !is_heard(region) {
            return Vec::new();
        }
        let RegionProgress { name, number, groups, .. } = region.clone();
        let settings = serde_json::from_str(&region.settings).unwrap_or_else(|_| self.settings.clone());
        let mut misfits = self.misfits(&RegionFit { name, number, groups, secondaries: Vec::new(), settings });
        let twins = all.iter().filter(|other| other.name != region.name && other.number == number && is_heard(other));
        misfits.extend(twins.map(|twin| {
            format!("region {} mints the same click ids as {}: change [region] number in one", region.name, twin.name)
        }));
        misfits
    }
}

fn named<const RULES: usize>(region: &str, rules: [(bool, &str); RULES]) -> Vec<String> {
    rules.iter().filter(|(is_broken, _)| *is_broken).map(|(_, fault)| format!("region {region} {fault}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_primary_names_each_misfit_of_a_region_that_it_hears() {
        let primary = RegionFit { groups: 2, secondaries: vec!["us".to_owned()], ..RegionFit::default() };
        let (name, now_ms) = ("us".to_owned(), 1_000_000);
        let us = RegionProgress { name, number: 1, groups: 2, arrived_ms: now_ms, ..RegionProgress::default() };
        let with = |settings: &str| RegionProgress { settings: settings.to_owned(), ..us.clone() };
        let twin = [RegionProgress { name: "asia".to_owned(), number: 2, ..us.clone() }];
        assert!(primary.misfits_of_heard(&with("{}"), &twin, now_ms).is_empty());
        for (region, told) in [
            (RegionProgress { groups: 1, ..us.clone() }, "region us has 1 groups and the primary 2"),
            (RegionProgress { number: 0, ..us.clone() }, "ids as the primary"),
            (RegionProgress { number: 2, ..us.clone() }, "ids as asia"),
            (RegionProgress { name: "uk".to_owned(), ..us.clone() }, "region uk is not in"),
            (with(r#"{"link_keys": "1"}"#), "other link keys"),
            (with(r#"{"sources": "1"}"#), "other names of sources"),
            (with(r#"{"truncates_addresses": true}"#), "truncate_addresses"),
            (with(r#"{"is_copy_stalled": true}"#), "fails to copy"),
        ] {
            let misfits = primary.misfits_of_heard(&region, &twin, now_ms);
            assert!(misfits.len() == 1 && misfits[0].contains(told), "{misfits:?}");
            assert!(primary.misfits_of_heard(&region, &twin, now_ms + HEARD_WITHIN_MS).is_empty());
        }
    }
}
