//! The clicks of the sample: people, declared robots and fraud. Pure: the same calendar gives the same history.

use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::salt;
use clicktally_proto::text::time::format_time;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use super::cast::{Advertiser, Calendar, Campaign, Cast, Life, MINUTE_MS};

/// The source of all clicks, and so the name of the ad server's key.
pub(super) const SOURCE: &str = "sample-ad-server";

const HOUR_MS: u64 = 60 * MINUTE_MS;
/// The weight of each local hour.
const HOURS: [u64; 24] = [5, 3, 2, 1, 1, 2, 5, 10, 14, 15, 15, 16, 19, 17, 15, 15, 16, 18, 21, 24, 25, 21, 15, 9];
/// The people of an advertiser, and those of them who return often.
const PEOPLE: u64 = 20_000;
const REGULARS: u64 = 200;
/// Device type, user agent and weight.
const DEVICES: [(&str, &str, u64); 5] = [
    ("mobile", "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 Mobile/15E148", 26),
    ("mobile", "Mozilla/5.0 (Android 15; Mobile; rv:133.0) Gecko/133.0 Firefox/133.0", 32),
    ("desktop", "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:133.0) Gecko/20100101 Firefox/133.0", 22),
    ("desktop", "Mozilla/5.0 (Macintosh; Intel Mac OS X 10.15; rv:133.0) Gecko/20100101 Firefox/133.0", 12),
    ("tablet", "Mozilla/5.0 (iPad; CPU OS 18_1 like Mac OS X) AppleWebKit/605.1.15 Mobile/15E148", 8),
];
const ROBOT: &str = "Googlebot/2.1";
const PUBLISHERS: [(&str, u64); 5] =
    [("news.example", 16), ("weather.example", 10), ("games.example", 7), ("recipes.example", 4), ("maps.example", 3)];
/// Each advertiser's first campaign is attacked once in so many days.
const DAYS_PER_ATTACK: u64 = 15;
const PAUSED_DAYS: u64 = 6;
/// Ad servers stop a campaign a little late. The excess is given away.
const DELIVERED_PERCENT_MAX: u64 = 110;

/// With the fields of `POST /v1/clicks` and of `clicktally import`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Click<'a> {
    pub(super) event_id: String,
    pub timestamp: String,
    pub campaign_id: &'a str,
    pub(super) ad_id: &'a str,
    pub(super) ad_format: &'a str,
    pub(super) user_id: String,
    ip_address: String,
    pub user_agent: &'a str,
    device_type: &'a str,
    country: &'a str,
    region: &'a str,
    pub(super) publisher: &'a str,
}

/// The weights must not all be 0.
pub(super) fn pick<'a, T>(random: &mut ChaCha8Rng, items: &'a [T], weight: impl Fn(&T) -> u64) -> &'a T {
    let mut left = random.random_range(0..items.iter().map(&weight).sum::<u64>());
    for item in items {
        if left < weight(item) {
            return item;
        }
        left -= weight(item);
    }
    unreachable!("the draw is below the sum of the weights")
}

/// Draws clicks on one campaign, without their event ids.
pub(super) struct Audience<'a> {
    pub(super) owner: &'a Advertiser,
    pub(super) campaign: &'a Campaign,
    pub(super) random: ChaCha8Rng,
}

impl<'a> Audience<'a> {
    /// A person's click, or rarely that of a declared robot.
    pub(super) fn visit(&mut self, time_ms: UnixMillis) -> Click<'a> {
        let crowd = if self.random.random_ratio(3, 10) { REGULARS } else { PEOPLE };
        let person = self.random.random_range(0..crowd);
        let click = self.click_of(person, time_ms);
        if self.random.random_ratio(1, 50) { Click { user_agent: ROBOT, ..click } } else { click }
    }

    /// One user who clicks again and again. Nothing marks these clicks: the rules of fraud must find them.
    pub(super) fn attack(&mut self, start_ms: UnixMillis, pause_ms: u64) -> Vec<Click<'a>> {
        let (person, clicks) = (PEOPLE + self.random.random_range(0..PEOPLE), self.random.random_range(30..50_u64));
        (0..clicks).map(|number| self.click_of(person, start_ms + number * pause_ms)).collect()
    }

    /// A person keeps one place, device and address. Addresses are from the range for documentation.
    fn click_of(&mut self, person: u64, time_ms: UnixMillis) -> Click<'a> {
        let (owner, campaign) = (self.owner, self.campaign);
        let mut own = ChaCha8Rng::seed_from_u64(person);
        let (place, _) = pick(&mut own, &owner.places, |place| place.1);
        let (device_type, user_agent, _) = *pick(&mut own, &DEVICES, |device| device.2);
        let (ad_id, ad_format, _) = pick(&mut self.random, &campaign.ads, |ad| ad.2);
        Click {
            event_id: String::new(),
            timestamp: format_time(time_ms),
            campaign_id: &campaign.id,
            ad_id,
            ad_format,
            user_id: format!("{}-{person}", owner.id),
            ip_address: format!("2001:db8:{person:x}::1"),
            user_agent,
            device_type,
            country: &place[..2],
            region: place,
            publisher: pick(&mut self.random, &PUBLISHERS, |publisher| publisher.1).0,
        }
    }

    /// The visits of one UTC day, in order. `day` counts from 1970, and `age` from the first day of the history.
    fn day(&mut self, day: u64, age: u64) -> Vec<Click<'a>> {
        // 1 January 1970 was a Thursday.
        let percentages =
            [self.owner.weekdays[((day + 3) % 7) as usize], 80 + age / 2, self.random.random_range(88..113)];
        let clicks = self.campaign.clicks_per_day * percentages.iter().product::<u64>() / 1_000_000;
        let hours: Vec<(u64, u64)> = (0..).zip(HOURS).collect();
        let mut times_ms = Vec::new();
        for _ in 0..clicks {
            let hour = pick(&mut self.random, &hours, |hour| hour.1).0;
            let local_ms = DAY_MS + hour * HOUR_MS + self.random.random_range(0..HOUR_MS);
            times_ms
                .push(day * DAY_MS + local_ms.saturating_add_signed(-self.owner.utc_offset_minutes * 60_000) % DAY_MS);
        }
        times_ms.sort_unstable();
        times_ms.into_iter().map(|time_ms| self.visit(time_ms)).collect()
    }
}

/// All clicks of the days that are over, campaign by campaign.
pub fn history(cast: &Cast, calendar: Calendar) -> anyhow::Result<Vec<Click<'_>>> {
    let (first, end) = (calendar.start_ms() / DAY_MS, calendar.history.last().end_ms() / DAY_MS);
    let mut all = Vec::new();
    for (owner, campaign) in cast.campaigns() {
        let id = id_of(&campaign.id)?;
        let end = match campaign.life {
            Life::Running | Life::Today => end,
            Life::LastMonth => calendar.last_month.last().end_ms() / DAY_MS,
            Life::Paused => end - PAUSED_DAYS,
        };
        let mut clicks = Vec::new();
        for day in campaign.life.start_ms(calendar) / DAY_MS..end {
            let mut audience = Audience { owner, campaign, random: ChaCha8Rng::seed_from_u64(id ^ day) };
            clicks.extend(audience.day(day, day - first));
            if campaign.id == owner.campaigns[0].id && day % DAYS_PER_ATTACK == id % DAYS_PER_ATTACK {
                // A flood within a minute, and next time a slow drip.
                let pause_ms = if (day / DAYS_PER_ATTACK).is_multiple_of(2) { 1_200 } else { 17 * MINUTE_MS };
                clicks.extend(audience.attack(day * DAY_MS + 8 * HOUR_MS, pause_ms));
            }
        }
        clicks.truncate(usize::try_from(campaign.budget * DELIVERED_PERCENT_MAX / campaign.price_cents)?);
        // Billing reads a file and plans a query for each shard of each day. Ids of one shard spare it 15 of 16.
        let ids = (0_u64..).map(|number| format!("past-{number}"));
        let ids = ids.filter(|event_id| salt(ClickId::foreign(SOURCE, id, event_id)) == 0);
        all.extend(clicks.into_iter().zip(ids).map(|(click, event_id)| Click { event_id, ..click }));
    }
    Ok(all)
}
