//! A few subjects that click in spurts, judged by low thresholds.

use clicktally_fraud::judges::Judges;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_fraud::sighting::Sighting;

use crate::random::Stream;

pub(super) const BEGINS_MS: u64 = 1_800_000_000_000;
pub(super) const SPAN_MS: u64 = 600_000;
pub(super) const PARTITIONS: u32 = 4;
/// A timely click arrives within this time.
pub(super) const DELAY_MS_MAX: u64 = 3_000;
const SUBJECTS: u64 = 24;
const SENDERS: u64 = 6;
/// The subjects of a buffered log click the campaigns above this number.
pub(super) const BUFFERED_CAMPAIGNS: u64 = 100;
pub(super) const SHARED_ID: &str = "everybody";
const AGENTS: [&str; 3] = [
    "Mozilla/5.0 (X11; Linux x86_64; rv:139.0) Gecko/20100101 Firefox/139.0",
    "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
    "Mozilla/5.0 (X11; Linux x86_64; rv:141.0) Gecko/20100101 Firefox/141.0",
];

#[derive(Clone)]
pub(super) struct Click {
    pub(super) id: u64,
    pub(super) event_ms: u64,
    pub(super) ingest_ms: u64,
    pub(super) campaign: u64,
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) user: String,
    pub(super) address: String,
    /// The public address or /64, if there is one.
    pub(super) sender: Option<u64>,
    pub(super) agent: String,
    pub(super) country: &'static str,
    /// Only a click without consent has one.
    sender_tag: u64,
}

impl Click {
    pub(super) fn sighting(&self) -> Sighting<'_> {
        Sighting {
            click_id: self.id,
            event_time_ms: self.event_ms,
            ingest_time_ms: self.ingest_ms,
            campaign_id: self.campaign,
            shard: self.partition,
            offset: self.offset,
            user_id: &self.user,
            ip_address: &self.address,
            user_agent: &self.agent,
            country: self.country,
            sender_tag: self.sender_tag,
            ..Sighting::default()
        }
    }
}

pub(super) struct Traffic {
    pub(super) judges: Judges,
    /// In the order of arrival, copies included.
    pub(super) clicks: Vec<Click>,
}

impl Traffic {
    pub(super) fn draw(draws: &mut Stream) -> Traffic {
        let thresholds = Thresholds {
            clicks_per_minute: draws.between(8, 16) as u32,
            clicks_per_second: draws.between(2, 5) as u32,
            campaign_clicks_per_minute: draws.between(4, 9) as u32,
            address_clicks_per_minute: draws.between(7, 12) as u32,
            ..Thresholds::default()
        };
        let mut clicks = Vec::new();
        for subject in 0..SUBJECTS {
            let buffered_ms = (subject % 5 == 0).then(|| draws.between(10_000, 90_000));
            for _ in 0..draws.between(1, 3) {
                spurt(subject, buffered_ms, draws, &mut clicks);
            }
        }
        (0..SENDERS).for_each(|sender| new_cookies(sender, draws, &mut clicks));
        crowd(draws, &mut clicks);
        clicks.sort_by_key(|click| click.ingest_ms);
        clicks.iter_mut().zip(0..).for_each(|(click, offset)| click.offset = offset);
        Traffic { judges: Judges { mode: Mode::Enforce, thresholds, ..Judges::default() }, clicks }
    }

    /// The same traffic, but the subjects without a user id send `Sec-GPC`. Capture then keeps only a tag of each.
    pub(super) fn without_consent(&self) -> Traffic {
        let mut clicks = self.clicks.clone();
        for click in clicks.iter_mut().filter(|click| click.user.is_empty()) {
            click.sender_tag =
                std::mem::take(&mut click.address).bytes().fold(0, |tag, byte| tag * 31 + u64::from(byte));
        }
        Traffic { judges: self.judges.clone(), clicks }
    }
}

/// A timely click of a new person, at a private address.
fn visit(event_ms: u64, draws: &mut Stream) -> Click {
    let id = draws.between(1, u64::MAX);
    Click {
        id,
        event_ms,
        ingest_ms: event_ms + draws.below(DELAY_MS_MAX),
        campaign: draws.between(1, 4),
        partition: draws.below(PARTITIONS.into()) as u32,
        offset: 0,
        user: format!("visitor-{id}"),
        address: format!("10.{}.{}.1", 1 + id % 250, id / 250 % 250),
        sender: None,
        agent: format!("Mozilla/5.0 Firefox/{id}.0"),
        country: "DE",
        sender_tag: 0,
    }
}

/// One machine with one agent, or an office. Some walk through their /64, and some are buffered.
fn new_cookies(sender: u64, draws: &mut Stream, clicks: &mut Vec<Click>) {
    let mut event_ms = BEGINS_MS + draws.below(SPAN_MS / 4_000) * 1_000;
    let step_ms = draws.pick(&[100, 2_000, 4_000]).copied().unwrap_or(1);
    let (is_office, buffered_ms) = (draws.permille(500), draws.between(10_000, 90_000));
    for number in 0..draws.between(2, 22) {
        event_ms += draws.below(4) * step_ms;
        let address = if sender.is_multiple_of(2) {
            format!("192.0.{sender}.1")
        } else {
            format!("2001:db8:{sender}:1::{}", number + 1)
        };
        let agent = format!("Mozilla/5.0 Firefox/{}.0", if is_office { number } else { 0 });
        let mut click = Click { address, sender: Some(sender), agent, ..visit(event_ms, draws) };
        if sender.is_multiple_of(3) {
            (click.ingest_ms, click.campaign) = (event_ms + buffered_ms, click.campaign + BUFFERED_CAMPAIGNS);
        }
        clicks.extend(draws.permille(100).then(|| click.clone()));
        clicks.push(click);
    }
}

/// People who have nothing in common but the user id.
fn crowd(draws: &mut Stream, clicks: &mut Vec<Click>) {
    let begins_ms = BEGINS_MS + draws.below(SPAN_MS / 2);
    for person in 0..draws.between(8, 30) {
        let (user, address) = (SHARED_ID.to_owned(), format!("10.251.{person}.1"));
        clicks.push(Click { user, address, ..visit(begins_ms + draws.below(10_000), draws) });
    }
}

fn spurt(subject: u64, buffered_ms: Option<u64>, draws: &mut Stream, clicks: &mut Vec<Click>) {
    let mut event_ms = BEGINS_MS + draws.below(SPAN_MS / 2_000) * 1_000;
    // Coarse steps make equal times, and distances of exactly a second or a minute.
    let step_ms = draws.pick(&[100, 250, 2_000, 5_000]).copied().unwrap_or(1);
    let (campaigns, variety) = (draws.between(1, 4), draws.between(1, 3) as usize);
    let has_user = !subject.is_multiple_of(4);
    for _ in 0..draws.between(1, 16) {
        event_ms += draws.below(4) * step_ms;
        let agents = &AGENTS[..if has_user { variety } else { 1 }];
        let click = Click {
            ingest_ms: event_ms + buffered_ms.unwrap_or_else(|| draws.below(DELAY_MS_MAX)),
            campaign: draws.between(1, campaigns) + buffered_ms.map_or(0, |_| BUFFERED_CAMPAIGNS),
            user: if has_user { format!("user-{subject}") } else { String::new() },
            address: format!("10.0.{subject}.1"),
            agent: draws.pick(agents).copied().unwrap_or_default().to_owned(),
            country: draws.pick(&["DE", "FR", "US"][..variety]).copied().unwrap_or_default(),
            ..visit(event_ms, draws)
        };
        if draws.permille(100) {
            // A sender that names no time gets a new one with each retry.
            let later_ms = draws.below(2) * draws.below(50_000);
            clicks.push(Click {
                event_ms: event_ms + later_ms,
                ingest_ms: click.ingest_ms + later_ms,
                ..click.clone()
            });
        }
        clicks.push(click);
    }
}
