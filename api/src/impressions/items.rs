//! The items of a request of impressions, which of them are accepted, and what identifies a batch. Pure.

use std::collections::BTreeSet;

use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_database::reports::impressions::{Batch, CountKey, Counts, hour_of};
use clicktally_proto::click::json_object::{JsonError, JsonObject};
use clicktally_proto::click::publisher::{is_publisher, shortened};
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::IMPRESSIONS_MAX;
use clicktally_proto::text::time::{format_time, parse_time};
use serde::Serialize;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use crate::access::source::PIXEL;
use crate::problem::{ItemError, ProblemKind};
use crate::state::pixel_tally::PixelBatch;

/// How far an item's time may be from the present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reach {
    /// Counted from the end of the item's hour, because a sender may date its counts by the begin.
    age_max_ms: u64,
    ahead_max_ms: u64,
    /// How older counts get in.
    remedy: &'static str,
}

impl Reach {
    /// Each late count of an old hour may add a file to it, so batches must stop coming.
    pub(super) const OF_BATCH: Reach =
        Reach { age_max_ms: 35 * DAY_MS, ahead_max_ms: 5 * 60_000, remedy: "an import takes three years" };
    /// By default, reports reach so far back. A row with a date alone is at noon.
    pub(super) const OF_IMPORT: Reach =
        Reach { age_max_ms: 1_098 * DAY_MS, ahead_max_ms: DAY_MS, remedy: "remove the row" };

    /// A sender without a key may not change the past, as with clicks.
    pub(super) fn without_key(age_max_ms: u64) -> Reach {
        Reach { age_max_ms, remedy: "send a key, or see [capture] anonymous_age_max_s", ..Reach::OF_BATCH }
    }
}

/// How often one ad was shown in one hour. `null` is the same as leaving a field out.
#[derive(Debug, Serialize, ToSchema)]
pub struct ImpressionItem {
    /// It may be left out if the catalogue has the ad.
    #[schema(value_type = Option<Scalar>)]
    pub campaign_id: Option<String>,
    #[schema(value_type = Scalar)]
    pub ad_id: String,
    /// Any time in the hour: RFC 3339 or epoch seconds. At most 5 minutes ahead, and 35 days old; without a key, as old
    /// as a click.
    #[schema(value_type = Scalar)]
    pub timestamp: String,
    /// The site or app, as its clicks name it. A name of more than 2,048 bytes counts as none. It cannot be erased, so it
    /// must not name a person.
    #[schema(value_type = Option<Scalar>)]
    pub publisher: Option<String>,
    /// From 0 to 10,000,000,000.
    pub count: u64,
}

impl ImpressionItem {
    pub fn of(key: &CountKey, count: u64) -> ImpressionItem {
        ImpressionItem {
            campaign_id: Some(key.campaign.written()),
            ad_id: key.ad.written(),
            timestamp: format_time(key.hour.start_ms()),
            publisher: Some(key.publisher.clone()),
            count,
        }
    }
}

/// The field that is wrong, and why.
type Refusal = (Option<String>, ProblemKind, String);

fn wrong(field: &str, detail: &str) -> Refusal {
    (Some(field.to_owned()), ProblemKind::InvalidRequest, format!("{field} {detail}"))
}

/// The ads, hours and publishers that have a count in a stored batch.
pub(super) type CountedKeys = BTreeSet<(u64, Minute, String)>;

/// What a node knows when it reads items.
pub(super) struct ItemRules<'a> {
    pub(super) now_ms: UnixMillis,
    pub(super) reach: Reach,
    /// An ad that has gone to another advertiser since that time has its former campaign.
    pub(super) campaign_of_ad: &'a (dyn Fn(u64, UnixMillis) -> Option<TextId> + Sync),
    /// Whether the caller may report on a campaign.
    pub(super) is_allowed: &'a (dyn Fn(u64) -> bool + Sync),
    /// Whether an item may name the first campaign, although the catalogue has its ad in the second.
    pub(super) may_differ: &'a (dyn Fn(u64, u64) -> bool + Sync),
    /// For the repeat of a batch: what has counted the first time. The other items stay refused.
    pub(super) counted: Option<&'a CountedKeys>,
}

/// The accepted items, added up.
#[derive(Debug, Default)]
pub(super) struct ReadItems {
    pub(super) counts: Counts,
    /// Depends neither on the order of the items, nor on how a count is split among them, nor on the catalogue.
    counts_hash: u128,
    pub(super) accepted: usize,
    pub(super) names_a_campaign: bool,
    /// The accepted items whose publisher counts as none, as that of a click would.
    pub(super) unusable_publishers: usize,
    /// An ad was refused that may have been created a moment ago.
    pub(super) lacks_an_ad: bool,
    pub(super) errors: Vec<ItemError>,
}

impl ReadItems {
    pub(super) fn of(items: &[&RawValue], rules: &ItemRules<'_>) -> ReadItems {
        let mut read = ReadItems::default();
        for (index, item) in items.iter().enumerate() {
            match read.add(item.get(), rules) {
                Ok(()) => read.accepted += 1,
                Err((field, kind, detail)) => read.errors.push(ItemError::new(index, field.as_deref(), kind, detail)),
            }
        }
        read
    }

    fn add(&mut self, json: &str, rules: &ItemRules<'_>) -> Result<(), Refusal> {
        let unreadable =
            |error: JsonError| (error.field().map(str::to_owned), ProblemKind::InvalidRequest, error.to_string());
        let mut item = JsonObject::read(json.as_bytes()).map_err(unreadable)?;
        let mut id = |field: &'static str| {
            let text = item.name(field).map_err(unreadable)?;
            let id = text.map(|text| text_id(field, &text)).transpose();
            id.map_err(|detail| (Some(field.to_owned()), ProblemKind::InvalidRequest, detail))
        };
        let (named_campaign, ad) = (id("campaign_id")?, id("ad_id")?);
        let timestamp = item.measure("timestamp").map_err(unreadable)?;
        let publisher = item.name("publisher").map_err(unreadable)?.unwrap_or_default();
        let count = item.whole::<u64>("count", "a whole number of at least 0").map_err(unreadable)?;
        if let Some(other) = item.others().names.first() {
            return Err(wrong(
                other,
                "is not a field of an item: it has campaign_id, ad_id, timestamp, publisher and count",
            ));
        }
        let ad = ad.ok_or_else(|| wrong("ad_id", "is missing"))?;
        let time_ms = time_of(&timestamp.ok_or_else(|| wrong("timestamp", "is missing"))?, rules)?;
        let hour = hour_of(time_ms);
        let count = count.ok_or_else(|| wrong("count", "is missing"))?;
        if count > IMPRESSIONS_MAX {
            return Err(wrong("count", &format!("is above {IMPRESSIONS_MAX}, the most for one ad and hour")));
        }
        let is_usable = is_publisher(&publisher);
        let publisher = if is_usable { shortened(publisher) } else { "".into() };
        let named_id = named_campaign.as_ref().map(|campaign| campaign.id);
        let catalogued = (rules.campaign_of_ad)(ad.id, time_ms);
        if let Some((named, own)) = named_id.zip(catalogued.as_ref())
            && !(rules.may_differ)(named, own.id)
        {
            let detail = format!("is no campaign of this ad's advertiser: write {}, or leave it out", own.written());
            return Err(wrong("campaign_id", &detail));
        }
        let Some(campaign) = named_campaign.or(catalogued) else {
            self.lacks_an_ad = true;
            return Err(wrong(
                "campaign_id",
                "is missing, and the catalogue lacks the ad: send it, or create the ad with `catalog import --of ads`",
            ));
        };
        if !(rules.is_allowed)(campaign.id) {
            let detail = "campaign_id belongs to an advertiser that the caller's key does not list";
            return Err((Some("campaign_id".to_owned()), ProblemKind::Forbidden, detail.to_owned()));
        }
        if count > 0 && rules.counted.is_some_and(|counted| !counted.contains(&(ad.id, hour, publisher.to_string()))) {
            let detail = "this item did not count when its batch was first accepted: send it in a new batch";
            return Err((None, ProblemKind::AlreadyExists, detail.to_owned()));
        }
        // A retry may reach a node of another release, so this hash never changes.
        let numbers = [named_id.unwrap_or(u64::MAX), ad.id, hour.0.into()].map(u64::to_le_bytes);
        let hash = short_hash(&[numbers.as_flattened(), publisher.as_bytes()]);
        self.counts_hash = self.counts_hash.wrapping_add(hash.wrapping_mul(count.into()));
        self.unusable_publishers += usize::from(!is_usable);
        self.names_a_campaign |= named_id.is_some();
        *self.counts.entry(CountKey { campaign, ad, hour, publisher: publisher.into_owned() }).or_default() += count;
        Ok(())
    }

    pub(super) fn take_batch(&mut self, source: &str, batch_id: &str) -> Batch {
        let mut counts = std::mem::take(&mut self.counts);
        counts.retain(|_, count| *count > 0);
        Batch { key: batch_key(source, batch_id), counts_hash: format!("{:032x}", self.counts_hash), counts }
    }
}

/// The batch of a node's pixels. Its id never has other counts, so they need no hash.
pub fn pixel_batch(batch: &PixelBatch) -> Batch {
    Batch { key: batch_key(PIXEL, &batch.id), counts_hash: "0".to_owned(), counts: batch.counts.clone() }
}

/// The source scopes its ids, so one sender cannot suppress the batches of another. No source has a line feed.
pub(super) fn batch_key(source: &str, batch_id: &str) -> String {
    format!("{:032x}", short_hash(&[source.as_bytes(), b"\n", batch_id.as_bytes()]))
}

fn short_hash(parts: &[&[u8]]) -> u128 {
    let hash = parts.iter().fold(Sha256::new(), Digest::chain_update).finalize();
    u128::from_le_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
}

fn time_of(text: &str, rules: &ItemRules<'_>) -> Result<UnixMillis, Refusal> {
    let Reach { age_max_ms, ahead_max_ms, remedy } = rules.reach;
    match parse_time(text) {
        Some(time_ms) if time_ms > rules.now_ms + ahead_max_ms => {
            Err(wrong("timestamp", "is in the future (epoch seconds, not milliseconds?)"))
        }
        Some(time_ms) if hour_of(time_ms).start_ms() + 60 * WINDOW_MS + age_max_ms < rules.now_ms => {
            let oldest = format_time(hour_of(rules.now_ms - age_max_ms).start_ms());
            Err(wrong("timestamp", &format!("is before {oldest}, the oldest hour that is taken: {remedy}")))
        }
        Some(time_ms) => Ok(time_ms),
        None => Err(wrong("timestamp", "must be RFC 3339 with a time of day, or epoch seconds")),
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::limits::PUBLISHER_BYTES_MAX;
    use serde_json::{Value, json};

    use super::*;

    const NOW_S: u64 = 1_800_000_000;

    fn read(items: &Value, catalogue: u64) -> ReadItems {
        read_within(items, catalogue, Reach::OF_BATCH, None)
    }

    fn read_within(items: &Value, catalogue: u64, reach: Reach, counted: Option<&CountedKeys>) -> ReadItems {
        let campaign_of_ad = move |ad, _| (ad == 7).then(|| TextId { id: catalogue, text: String::new() });
        let rules = ItemRules {
            now_ms: NOW_S * 1_000,
            reach,
            counted,
            campaign_of_ad: &campaign_of_ad,
            is_allowed: &|campaign| campaign != 13,
            may_differ: &|named, _| named != 14,
        };
        ReadItems::of(&serde_json::from_str::<Vec<&RawValue>>(&items.to_string()).unwrap(), &rules)
    }

    #[test]
    fn a_bad_item_is_named_with_its_field_and_refuses_no_other() {
        let good = json!({ "ad_id": 7, "timestamp": NOW_S, "count": 5, "publisher": "=1+1" });
        for (field, value) in [
            ("ad_id", json!("")),
            ("campaign_id", json!(13)),
            ("campaign_id", json!(14)),
            ("timestamp", json!(NOW_S * 1_000)),
            ("timestamp", json!("2020-01-01T00:00:00Z")),
            ("timestamp", json!(null)),
            ("count", json!(-1)),
            ("count", json!(1.5)),
            ("count", json!(IMPRESSIONS_MAX + 1)),
            ("user_id", json!("ann")),
        ] {
            let mut bad = good.clone();
            bad[field] = value;
            let found = read(&json!([good, bad, good]), 1);
            let errors = Vec::from_iter(found.errors.iter().map(|error| (error.index, error.field.as_deref())));
            assert_eq!((errors, found.counts.into_values().collect()), (vec![(1, Some(field))], vec![10]), "{bad}");
        }
        assert!(read(&json!([{ "ad_id": 8, "timestamp": NOW_S, "count": 1 }, 7]), 1).lacks_an_ad);
    }

    #[test]
    fn an_item_with_an_unusable_publisher_counts_without_one() {
        let item = |publisher: &str| json!({ "ad_id": 7, "timestamp": NOW_S, "count": 5, "publisher": publisher });
        let found = read(&json!([item(&"x".repeat(PUBLISHER_BYTES_MAX + 1)), item("a\u{0}"), item("")]), 1);
        let counts = Vec::from_iter(found.counts.iter().map(|(key, count)| (key.publisher.as_str(), *count)));
        assert_eq!((counts, found.unusable_publishers), (vec![("", 15)], 2));
    }

    #[test]
    fn a_sender_without_a_key_reaches_back_to_the_hours_in_which_it_may_send_clicks() {
        let items =
            Value::from_iter([0, 3_600, 3_601].map(|ago| json!({ "ad_id": 7, "timestamp": NOW_S - ago, "count": 1 })));
        let found = read_within(&items, 1, Reach::without_key(300_000), None);
        assert_eq!(Vec::from_iter(found.errors.iter().map(|error| error.index)), [2]);
    }

    #[test]
    fn a_repeat_has_the_first_hash_although_the_catalogue_has_got_one_of_its_ads() {
        let known = json!({ "ad_id": 8, "campaign_id": 1, "timestamp": NOW_S, "count": 5 });
        let first = read(&json!([known]), 1).take_batch("shop", "1");
        let counted = CountedKeys::from_iter(first.counts.keys().map(|key| (key.ad.id, key.hour, String::new())));
        let items = json!([known, { "ad_id": 7, "timestamp": NOW_S, "count": 2 }]);
        let mut repeat = read_within(&items, 1, Reach::OF_BATCH, Some(&counted));
        assert_eq!((repeat.take_batch("shop", "1").counts_hash, repeat.errors[0].index), (first.counts_hash, 1));
    }

    #[test]
    fn a_retry_has_the_same_hash_in_any_form_and_other_counts_have_another() {
        let item = |ad: u64, count: u64| json!({ "ad_id": ad, "campaign_id": (ad != 7).then_some(1), "timestamp": NOW_S, "count": count });
        let hash = |items: Value, catalogue| read(&items, catalogue).take_batch("shop", "1").counts_hash;
        let first = hash(json!([item(7, 5), item(8, 2)]), 1);
        assert_eq!(hash(json!([item(8, 2), item(7, 1), item(7, 4)]), 2), first, "the ad has moved meanwhile");
        assert_ne!(hash(json!([item(7, 2), item(8, 5)]), 1), first);
        assert_eq!(batch_key("shop", "1"), "ae7f333ceb77135c47f13718624f1b5f", "released nodes know this key");
    }
}
