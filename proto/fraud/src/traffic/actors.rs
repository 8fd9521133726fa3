//! How each kind of person and attacker clicks.

use std::ops::Range;

use clicktally_proto::event_time::DAY_MS;
use twox_hash::XxHash64;

use super::GeneratedClick;
use super::kind::Kind;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const CAMPAIGNS: u64 = 200;
const COUNTRIES: [&str; 10] = ["US", "DE", "GB", "FR", "BR", "IN", "JP", "NL", "CH", "PT"];
const PUBLISHERS: [&str; 6] = ["news", "games", "weather", "recipes", "video", "forum"];
const PLATFORMS: [&str; 4] =
    ["iPhone; CPU iPhone OS 18_1 like Mac OS X", "Linux; Android 10; K", "Windows NT 10.0; Win64; x64", "Macintosh"];

/// The first two bytes of the addresses that the lists name.
pub(super) const DATA_CENTRE: &str = "198.18";
pub(super) const RELAY: &str = "101.3";
pub(super) const DOUBTFUL: &str = "101.1";
pub(super) const NOTORIOUS: &str = "101.2";

/// All actors of one kind on one day.
pub(super) struct Actors {
    seed: u64,
    draws: u64,
    day_ms: u64,
    /// The next click. An actor changes what differs from its last one.
    next: GeneratedClick,
    clicks: Vec<GeneratedClick>,
}

impl Actors {
    pub(super) fn new(seed: u64, day_ms: u64, kind: Kind) -> Self {
        let next = GeneratedClick {
            kind,
            click_id: 0,
            event_time_ms: 0,
            campaign_id: 0,
            ad_id: 0,
            publisher: "",
            user_id: String::new(),
            ip_address: String::new(),
            user_agent: String::new(),
            country: "",
            sender_tag: 0,
        };
        let seed = XxHash64::oneshot(seed, &(day_ms + kind as u64).to_le_bytes());
        Self { seed, draws: 0, day_ms, next, clicks: Vec::new() }
    }

    /// Adds whole actors until there are at least `count` clicks.
    pub(super) fn act(mut self, count: usize) -> Vec<GeneratedClick> {
        while self.clicks.len() < count {
            self.new_person();
            self.behave();
        }
        self.clicks
    }

    fn behave(&mut self) {
        match self.next.kind {
            Kind::Ordinary => self.ordinary(),
            Kind::SharedAddress => {
                (self.next.ip_address, self.next.country) = ("59.1.1.1".to_owned(), "IN");
                self.start(8 * HOUR_MS..18 * HOUR_MS);
                self.visits(1..4);
            }
            Kind::Relay => {
                self.next.ip_address = format!("{DATA_CENTRE}.{}.{}", self.draw(250..254), self.draw(1..60));
                self.next.user_agent = agent(PLATFORMS[0], self.draw(0..3));
                self.next.country = "US";
                self.visits(1..3);
            }
            Kind::ViralAd => {
                if self.percent(30) {
                    // A mobile carrier translates the addresses of its customers.
                    self.next.ip_address = format!("59.2.{}.{}", self.draw(0..4), self.draw(1..30));
                    self.next.country = "US";
                }
                self.start(20 * HOUR_MS..20 * HOUR_MS + 10 * MINUTE_MS);
                (self.next.campaign_id, self.next.ad_id, self.next.publisher) = (77, 770, "video");
                let clicks = if self.percent(10) { 2..4 } else { 1..2 };
                self.series(clicks, 150..20_000, |_| ());
            }
            Kind::Travellers => {
                self.new_user();
                for _ in 0..self.draw(2..9) {
                    self.visit();
                    // A phone changes between roaming, Wi-Fi and a VPN within seconds.
                    let pause_ms = if self.percent(40) { 2_000..30_000 } else { HOUR_MS..3 * HOUR_MS };
                    self.next.event_time_ms += self.draw(pause_ms);
                    self.new_place();
                }
            }
            Kind::ListedRelay => {
                self.next.ip_address = format!("{RELAY}.0.{}", self.draw(1..3));
                (self.next.user_agent, self.next.country) = (agent(PLATFORMS[0], 1), "US");
                (self.next.campaign_id, self.next.ad_id) = (CAMPAIGNS + 1, (CAMPAIGNS + 1) * 10);
                self.start(12 * HOUR_MS..13 * HOUR_MS);
                self.series(1..2, 0..1, |_| ());
            }
            Kind::Carrier => {
                self.next.ip_address = if self.percent(50) {
                    format!("59.3.0.{}", self.draw(1..9))
                } else {
                    format!("2001:db8:3:{:x}::1", self.draw(1..0xffff))
                };
                self.next.country = "BR";
                self.start(19 * HOUR_MS..19 * HOUR_MS + 8 * MINUTE_MS);
                self.visit();
            }
            Kind::SharedId => {
                self.next.user_id = self.pick(&["{user_id}", "__IDFA__", "7f3a9c51", "customer"]).to_owned();
                self.visit();
            }
            Kind::NewCookies => {
                let change: fn(&mut Self) = match self.draw(0..3) {
                    0 => Self::new_visitor,
                    1 => |actor| {
                        actor.new_visitor();
                        actor.new_agent();
                    },
                    _ => |actor| {
                        actor.new_visitor();
                        actor.next.ip_address = format!("2001:db8:4:1::{:x}", actor.draw(1..0xffff));
                    },
                };
                self.series(320..400, 20..250, change);
            }
            Kind::NoConsent => {
                let GeneratedClick { user_id, ip_address, user_agent, .. } = &mut self.next;
                [user_id, ip_address, user_agent].into_iter().for_each(String::clear);
                self.next.sender_tag = self.draw(1..u64::MAX) | 1;
                self.series(120..250, 100..600, Self::new_ad);
            }
            Kind::SteadyScript => self.series(120..250, 1_000..4_000, Self::new_visitor),
            Kind::Robot => {
                self.next.user_agent = "Mozilla/5.0 (compatible; Googlebot/2.1)".to_owned();
                self.series(5..40, 1_000..90_000, Self::new_ad);
            }
            Kind::Flood => self.series(120..400, 100..600, Self::new_ad),
            Kind::Burst => self.series(12..30, 10..80, Self::new_ad),
            Kind::DataCentre => {
                self.move_to(DATA_CENTRE);
                self.series(3..16, 500..8_000, Self::new_ad);
            }
            Kind::ProxyHopping => {
                self.new_user();
                self.series(6..20, 1_000..7_000, |actor| {
                    actor.new_ad();
                    actor.new_place();
                    if actor.percent(30) {
                        actor.move_to(DOUBTFUL);
                    }
                });
            }
            Kind::Drain => self.series(25..90, 700..3_500, |_| ()),
            Kind::SlowDrip => {
                self.start(0..8 * HOUR_MS);
                self.series(18..70, 10 * MINUTE_MS..40 * MINUTE_MS, |_| ());
            }
            Kind::Rotation => {
                self.new_user();
                self.start(0..12 * HOUR_MS);
                self.series(18..90, 2 * MINUTE_MS..20 * MINUTE_MS, |actor| {
                    actor.new_ad();
                    actor.new_address();
                });
            }
            Kind::FreshUsers => {
                self.new_user();
                self.start(0..12 * HOUR_MS);
                self.series(60..200, 20_000..6 * MINUTE_MS, Self::new_user);
            }
            Kind::Metronome => {
                let gap_ms = self.draw(4_000..14_000);
                self.series(20..60, gap_ms..gap_ms + gap_ms / 10, Self::new_ad);
            }
            Kind::ClickFarm => self.series(8..30, 2_000..15_000, Self::new_ad),
            Kind::Botnet => {
                if self.percent(30) {
                    self.move_to(NOTORIOUS);
                }
                self.visits(1..3);
            }
        }
    }

    fn ordinary(&mut self) {
        match self.draw(0..4_000) {
            // The previous owner of the address earned its reputation.
            0 => self.move_to(NOTORIOUS),
            1..80 => self.move_to(DOUBTFUL),
            80..160 => self.move_to(DATA_CENTRE),
            // A loyal customer uses an ad as a bookmark.
            160..180 => return self.series(3..12, 5 * MINUTE_MS..2 * HOUR_MS, |_| ()),
            _ => {}
        }
        self.visits(1..3);
    }

    fn visits(&mut self, count: Range<u64>) {
        for _ in 0..self.draw(count) {
            self.visit();
            self.next.event_time_ms += self.draw(MINUTE_MS..3 * HOUR_MS);
        }
    }

    /// Most people click once. Some click twice by mistake, and some open several offers.
    fn visit(&mut self) {
        self.new_ad();
        match self.draw(0..100) {
            0..5 => self.series(2..3, 100..600, |_| ()),
            5..8 => self.series(2..8, 1_000..25_000, Self::new_ad),
            _ => self.series(1..2, 0..1, |_| ()),
        }
    }

    /// Clicks `count` times, with `change` after each click. Leaves out what falls after the end of the day.
    fn series(&mut self, count: Range<u64>, gap_ms: Range<u64>, change: fn(&mut Self)) {
        for _ in 0..self.draw(count) {
            if self.next.event_time_ms < self.day_ms + DAY_MS {
                self.clicks.push(self.next.clone());
            }
            self.next.event_time_ms += self.draw(gap_ms.clone());
            change(self);
        }
    }

    /// Attackers draw from the same devices, places and ads as people, so these give no label away.
    fn new_person(&mut self) {
        self.new_user();
        if self.percent(25) {
            self.next.user_id.clear();
        }
        self.new_agent();
        self.new_place();
        self.new_ad();
        self.start(0..DAY_MS);
    }

    fn new_agent(&mut self) {
        self.next.user_agent = agent(self.pick(&PLATFORMS), self.draw(0..12));
    }

    fn new_visitor(&mut self) {
        self.new_user();
        self.new_ad();
    }

    fn new_user(&mut self) {
        self.next.user_id = format!("{:016x}", self.draw(0..u64::MAX));
    }

    fn new_place(&mut self) {
        self.next.country = self.pick(&COUNTRIES);
        self.new_address();
    }

    fn new_address(&mut self) {
        let prefix = format!("{}.{}", self.draw(60..100), self.draw(0..256));
        self.move_to(&prefix);
    }

    fn move_to(&mut self, prefix: &str) {
        self.next.ip_address = format!("{prefix}.{}.{}", self.draw(0..250), self.draw(1..255));
    }

    /// Campaigns with low numbers are more popular.
    fn new_ad(&mut self) {
        let last = self.draw(1..CAMPAIGNS + 1);
        self.next.campaign_id = self.draw(1..last + 1);
        self.next.ad_id = self.next.campaign_id * 10 + self.draw(0..5);
        self.next.publisher = self.pick(&PUBLISHERS);
    }

    fn start(&mut self, time_of_day_ms: Range<u64>) {
        self.next.event_time_ms = self.day_ms + self.draw(time_of_day_ms);
    }

    fn pick(&mut self, names: &[&'static str]) -> &'static str {
        names[self.draw(0..names.len() as u64) as usize]
    }

    fn percent(&mut self, share: u64) -> bool {
        self.draw(0..100) < share
    }

    fn draw(&mut self, range: Range<u64>) -> u64 {
        self.draws += 1;
        range.start + XxHash64::oneshot(self.seed, &self.draws.to_le_bytes()) % (range.end - range.start)
    }
}

fn agent(platform: &str, version: u64) -> String {
    format!("Mozilla/5.0 ({platform}) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.{version} Safari/604.1")
}
