//! `[fraud]`: which clicks are found invalid, and whether that changes money.

use clicktally_capture::source_name::is_source_name;
use clicktally_fraud::lists::Range;
use clicktally_fraud::scorer::SLICE_CLICKS_MAX;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_proto::click::agent_rules::{AgentPattern, AgentRules};
use clicktally_proto::limits::USER_ID_BYTES_MAX;

use super::bound::{Bound, Switch};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["fraud"] pub struct FraudSection {
        /// `enforce` takes invalid clicks off budget and bill. `observe` is for trials: it marks them, and changes no
        /// money. Declared robots are never billed.
        pub mode: Mode = Mode::Enforce, in Modes;
        /// The verdicts of nightly runs and rescores are also copied to the topic `verdicts`, for your own readers.
        /// A rescore of today is always copied, for the budgets. Verdicts from while this was off are not copied later.
        pub publishes_nightly_verdicts: bool = true, in Switch;
        /// How many clicks of a minute the scorers judge in each of the 16 slices. The nightly run judges the rest.
        /// Take four times your clicks a second. The working scorer holds 26 KB for each click a second that it judges.
        pub slice_clicks_max: usize = SLICE_CLICKS_MAX, in 1_000..=10_000_000;
        /// The most clicks of one subject in any minute. A subject is a user id, or else an address with its agent. 0
        /// turns this rule off, as it does each of the following.
        pub clicks_per_minute: u32 = usual().clicks_per_minute, in 0..=10_000;
        /// The most clicks of one subject in any second.
        pub clicks_per_second: u32 = usual().clicks_per_second, in 0..=10_000;
        /// The most clicks of one subject on one campaign in any minute.
        pub campaign_clicks_per_minute: u32 = usual().campaign_clicks_per_minute, in 0..=10_000;
        /// The most clicks of one address or IPv6 /64 in any minute, whatever their users. The limits for clicks that are
        /// all alike follow it.
        pub address_clicks_per_minute: u32 = usual().address_clicks_per_minute, in 0..=10_000;
        /// The most countries of one user in any minute. This rule needs a second sign.
        pub countries_per_minute: u32 = usual().countries_per_minute, in 0..=250;
        /// The most clicks of one subject from `data_centre_files` in any minute. To refuse every click from a range, put
        /// it into `denied_address_files`.
        pub data_centre_clicks_per_minute: u32 = usual().data_centre_clicks_per_minute, in 0..=10_000;
        /// The highest score in `reputation_files` that is still accepted.
        pub reputation: u8 = usual().reputation, in 0..=100;
        /// The highest risk by the model that is still accepted, in percent.
        pub risk_percent: u8 = (usual().risk * 100.0).round() as u8, in 0..=100;
        /// The most minutes of a day in which one subject clicks one campaign.
        pub campaign_minutes_per_day: u32 = usual().campaign_minutes_per_day, in 0..=1_440;
        /// The most networks (/24 or /48) of one user in a day.
        pub networks_per_day: u32 = usual().networks_per_day, in 0..=10_000;
        /// The most subjects that appear once in a day, from one network on one campaign. This rule needs further signs.
        pub fresh_users_per_day: u32 = usual().fresh_users_per_day, in 0..=1_000_000;
        /// The sources whose clicks need a signed impression token (docs/guides/sending-clicks.md). Senders without a
        /// key or token are `anonymous`. Needs `capture.link_keys`.
        pub token_sources: Vec<String> = Vec::new(), in SOURCES;
        /// User ids that no rule, model or deny list marks, unless an anonymous sender claims one from a denied address.
        pub allowed_users: Vec<String> = Vec::new(), in USERS;
        /// Addresses and ranges that no rule, model or deny list marks, such as your own proxy.
        pub allowed_addresses: Vec<String> = Vec::new(), in ADDRESSES;
        /// User agents that are people, although the list of robots or `robot_agents` matches them. Each is a regular
        /// expression that matches anywhere and ignores case.
        pub allowed_agents: Vec<String> = Vec::new(), in AGENTS;
        /// Further user agents that are robots, in the same form. Both keys apply to new clicks, in every mode.
        pub robot_agents: Vec<String> = Vec::new(), in AGENTS;
        /// Files of addresses and ranges whose clicks are invalid, one in each line. A change of any list file takes
        /// effect while the node runs.
        pub denied_address_files: Vec<String> = Vec::new(), in FILES;
        /// Files of user ids whose clicks are invalid.
        pub denied_user_files: Vec<String> = Vec::new(), in FILES;
        /// Files of the address ranges of data centres.
        pub data_centre_files: Vec<String> = Vec::new(), in FILES;
        /// Files of addresses and ranges, each with a score from 0 to 100 (worst) in the next column; without one, 100.
        pub reputation_files: Vec<String> = Vec::new(), in FILES;
        /// Files of ranges that people share, such as iCloud Private Relay. They count as no data centre, have no
        /// reputation, and meet no rule of addresses or networks.
        pub relay_files: Vec<String> = Vec::new(), in FILES;
    }
}

fn usual() -> Thresholds {
    Thresholds::default()
}

impl FraudSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    pub fn thresholds(&self) -> Thresholds {
        Thresholds {
            clicks_per_minute: self.clicks_per_minute,
            clicks_per_second: self.clicks_per_second,
            campaign_clicks_per_minute: self.campaign_clicks_per_minute,
            address_clicks_per_minute: self.address_clicks_per_minute,
            countries_per_minute: self.countries_per_minute,
            data_centre_clicks_per_minute: self.data_centre_clicks_per_minute,
            reputation: self.reputation,
            risk: f32::from(self.risk_percent) / 100.0,
            campaign_minutes_per_day: self.campaign_minutes_per_day,
            networks_per_day: self.networks_per_day,
            fresh_users_per_day: self.fresh_users_per_day,
        }
    }

    pub fn agent_rules(&self) -> AgentRules {
        let patterns = |texts: &[String]| texts.iter().filter_map(|text| AgentPattern::parse(text)).collect();
        AgentRules { allowed: patterns(&self.allowed_agents), robots: patterns(&self.robot_agents) }
    }

    pub fn list_files(&self) -> impl Iterator<Item = &String> {
        self.list_files_by_key().map(|(_, file)| file)
    }

    pub fn list_files_by_key(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let lists = [
            ("denied_address_files", &self.denied_address_files),
            ("denied_user_files", &self.denied_user_files),
            ("data_centre_files", &self.data_centre_files),
            ("reputation_files", &self.reputation_files),
            ("relay_files", &self.relay_files),
        ];
        lists.into_iter().flat_map(|(key, files)| files.iter().map(move |file| (key, file)))
    }
}

struct Modes;

impl Bound<Mode> for Modes {
    fn allowed(&self) -> String {
        "off, observe or enforce".to_owned()
    }

    fn allows(&self, _: &Mode) -> bool {
        true
    }

    fn shown(&self, value: &Mode) -> Option<String> {
        Some(value.as_str().to_owned())
    }
}

/// What a list holds, and the test of each item.
struct ListOf(&'static str, fn(&str) -> bool);

const SOURCES: ListOf = ListOf("names of sources", is_source_name);
const USERS: ListOf = ListOf("user ids", |user| (1..=USER_ID_BYTES_MAX).contains(&user.len()));
const ADDRESSES: ListOf = ListOf("addresses or ranges such as 192.0.2.0/24", |text| Range::parse(text).is_some());
const AGENTS: ListOf = ListOf(
    "regular expressions such as MyApp/, with a backslash before a literal bracket; none may match an empty agent",
    |text| AgentPattern::parse(text).is_some(),
);
const FILES: ListOf = ListOf("files", |file| !file.is_empty() && !file.contains('\0'));

impl Bound<Vec<String>> for ListOf {
    fn allowed(&self) -> String {
        format!("a list of {}", self.0)
    }

    fn allows(&self, value: &Vec<String>) -> bool {
        value.iter().all(|item| self.1(item))
    }

    fn shown(&self, value: &Vec<String>) -> Option<String> {
        value.iter().find(|item| !self.1(item)).map(|item| format!("a list with '{}'", item.escape_debug()))
    }
}
