//! A few subjects that click in spurts, judged by low thresholds.

use clicktally_fraud::judges::Judges;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_fraud::sighting::Sighting;

use crate::random::Stream;

pub(super) const BEGINS_MS: u64 = 1_800_000_000_000;
pub(super) const SPAN_MS: u64 = 600_000;
pub(super) const PARTITIONS: u32 = 4;
/// No click arrives later than this after its event time.
pub(super) const DELAY_MS_MAX: u64 = 3_000;
const SUBJECTS: u64 = 24;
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
    pub(super) agent: &'static str,
    pub(super) country: &'static str,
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
            user_agent: self.agent,
            country: self.country,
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
            ..Thresholds::default()
        };
        let mut clicks = Vec::new();
        for subject in 0..SUBJECTS {
            for _ in 0..draws.between(1, 3) {
                spurt(subject, draws, &mut clicks);
            }
        }
        clicks.sort_by_key(|click| click.ingest_ms);
        clicks.iter_mut().zip(0..).for_each(|(click, offset)| click.offset = offset);
        Traffic { judges: Judges { mode: Mode::Enforce, thresholds, ..Judges::default() }, clicks }
    }
}

fn spurt(subject: u64, draws: &mut Stream, clicks: &mut Vec<Click>) {
    let mut event_ms = BEGINS_MS + draws.below(SPAN_MS / 2_000) * 1_000;
    // Coarse steps make equal times, and distances of exactly a second or a minute.
    let step_ms = draws.pick(&[100, 250, 2_000, 5_000]).copied().unwrap_or(1);
    let (campaigns, variety) = (draws.between(1, 4), draws.between(1, 3) as usize);
    let has_user = !subject.is_multiple_of(4);
    for _ in 0..draws.between(1, 16) {
        event_ms += draws.below(4) * step_ms;
        let agents = &AGENTS[..if has_user { variety } else { 1 }];
        let click = Click {
            id: draws.between(1, u64::MAX),
            event_ms,
            ingest_ms: event_ms + draws.below(DELAY_MS_MAX),
            campaign: draws.between(1, campaigns),
            partition: draws.below(PARTITIONS.into()) as u32,
            offset: 0,
            user: if has_user { format!("user-{subject}") } else { String::new() },
            address: format!("10.0.{subject}.1"),
            agent: draws.pick(agents).copied().unwrap_or_default(),
            country: draws.pick(&["DE", "FR", "US"][..variety]).copied().unwrap_or_default(),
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
