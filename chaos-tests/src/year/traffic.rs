//! The clicks that arrive on one day. A fifth are robots', and some are late. Pure.

use std::collections::BTreeMap;

use clicktally_database::Day;
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::counts::cell_counts::{CellId, CellKey, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::ids::ClickId;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub const CAMPAIGNS: u64 = 20;
const ADS_PER_CAMPAIGN: u64 = 10;
pub(super) const PRICE_MICROS: i64 = 50_000;
/// Every tenth day has clicks that are so many days late. Their day is cold by then.
const VERY_LATE_DAYS: u64 = 12;

pub fn first_ad_of(campaign_id: u64) -> u64 {
    campaign_id * 100
}

/// One of the people who click on the day with this number. Most click on the days before and after it too.
pub fn user_of(number: u64, person: u64, clicks: u64) -> String {
    format!("user-{:016x}", (number * clicks / 3 + person).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// In the order of arrival. `number` counts the days from 0.
pub(super) fn clicks_of(day: Day, number: u64, count: u64) -> Vec<Click> {
    let mut rng = ChaCha8Rng::seed_from_u64(number);
    let click = |place: u64| {
        // The first campaigns are the largest.
        let campaign_id = 1 + rng.random_range(0..CAMPAIGNS).min(rng.random_range(0..CAMPAIGNS));
        let (event_id, arrival_ms) =
            (format!("{:032x}", rng.random::<u128>()), day.start_ms() + place * DAY_MS / count);
        let late_days = match place % 100 {
            7 if number > 0 => 1,
            57 if number >= VERY_LATE_DAYS && number.is_multiple_of(10) => VERY_LATE_DAYS,
            _ => 0,
        };
        let person = rng.random_range(0..count);
        let [_, first, second, third] =
            (u32::try_from((number * count / 3 + person) % (1 << 24)).unwrap_or(0)).to_be_bytes();
        Click {
            click_id: ClickId::foreign("shop", campaign_id, &event_id).0,
            campaign_id,
            ad_id: first_ad_of(campaign_id) + rng.random_range(0..ADS_PER_CAMPAIGN),
            // Late ones are never from the first half day, which is no more than the allowed lateness ago.
            event_time_ms: if late_days == 0 {
                arrival_ms
            } else {
                day.start_ms() - late_days * DAY_MS + rng.random_range(0..DAY_MS / 2)
            },
            ingest_time_ms: arrival_ms,
            event_id,
            source: "shop".to_owned(),
            user_id: user_of(number, person, count),
            ip_address: format!("10.{first}.{second}.{third}"),
            user_agent: "Mozilla/5.0 (X11; Linux x86_64)".to_owned(),
            country: ["US", "US", "DE", "IN", ""][rng.random_range(0..5)].to_owned(),
            device_type: ["mobile", "mobile", "desktop"][rng.random_range(0..3)].to_owned(),
            evidence: if rng.random_bool(0.2) { EVIDENCE_AUTOMATED } else { 0 },
            ..Click::default()
        }
    };
    (0..count).map(click).collect()
}

pub(super) fn is_late(click: &Click) -> bool {
    click.event_time_ms < click.ingest_time_ms
}

/// The final rows that the stream makes of the clicks that are not late.
pub(super) fn windows_of(clicks: &[Click]) -> Vec<WindowCount> {
    let mut cells: BTreeMap<_, (CellKey, Counts)> = BTreeMap::new();
    for click in clicks.iter().filter(|click| !is_late(click)) {
        let dimensions = Dimensions::of([click.device_type.as_bytes(), click.country.as_bytes(), b"", b""]);
        let (minute, id) = (
            Minute::of(click.event_time_ms),
            CellId { campaign_id: click.campaign_id, ad_id: click.ad_id, dimensions },
        );
        let (_, counts) =
            cells.entry((minute, id.ad_id, dimensions)).or_insert((CellKey { minute, id }, Counts::default()));
        if click.evidence == 0 {
            counts.clicks += 1;
            UserMark::of(click.user_id.as_bytes()).into_iter().for_each(|mark| counts.users.insert(mark));
        } else {
            counts.invalid_clicks += 1;
        }
    }
    let row = |(key, counts): (CellKey, Counts)| WindowCount {
        spend_micros: counts.clicks.cast_signed() * PRICE_MICROS,
        revision: u64::from(key.minute.0),
        state: WindowState::Final.into(),
        ..WindowCount::of(key, &counts)
    };
    let mut rows = Vec::from_iter(cells.into_values().map(row));
    rows.sort_by_key(|row| (row.minute, row.ad_id, row.campaign_id, row.dimensions()));
    rows
}
