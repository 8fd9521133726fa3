//! Decides at capture whether a user agent is a person's, and stores the decision with the click.
//!
//! Every release reads a stored click by [`is_invalid`], so the decision is stored in terms that it knows. A robot gets
//! [`EVIDENCE_AUTOMATED`]. A person whom the list of robots matches gets an agent that the list does not match.
//! `docs/decisions/062-robots.md` has the reason.

use regex::bytes::{Regex, RegexBuilder};

use super::invalid_traffic::{EVIDENCE_AUTOMATED, is_invalid};
use super::record::Click;
use super::robots::{end_of_robot_sign, is_app_or_phone};
use crate::limits::USER_AGENT_BYTES_MAX;

/// Begins a rewritten agent. No pattern of the list that is anchored at the start matches it.
const PERSON_MARK: &str = "[person] ";
/// An agent that needs more, or that grows too long, is stored as the mark alone.
const ESCAPES_MAX: usize = 16;

/// A regular expression of the operator. It matches anywhere in an agent, and ignores ASCII case.
#[derive(Debug, Clone)]
pub struct AgentPattern(Regex);

impl AgentPattern {
    /// `None` if the text is not a regular expression, or matches an empty agent, as `a|` and `.*` do.
    pub fn parse(text: &str) -> Option<AgentPattern> {
        let pattern = RegexBuilder::new(text).case_insensitive(true).unicode(false).build().ok()?;
        (!pattern.is_match(b"")).then_some(AgentPattern(pattern))
    }
}

/// The default has only the built-in rules.
#[derive(Debug, Clone, Default)]
pub struct AgentRules {
    /// People, whatever any other rule finds in the agent.
    pub allowed: Vec<AgentPattern>,
    pub robots: Vec<AgentPattern>,
}

impl AgentRules {
    /// For an agent as it was sent. A stored click is judged by [`is_invalid`].
    pub fn is_robot(&self, user_agent: &[u8]) -> bool {
        let is_in = |patterns: &[AgentPattern]| patterns.iter().any(|pattern| pattern.0.is_match(user_agent));
        (is_in(&self.robots) || (is_invalid(0, user_agent) && !is_app_or_phone(user_agent))) && !is_in(&self.allowed)
    }

    /// Changes a new click so that [`is_invalid`] agrees with [`AgentRules::is_robot`]. Other evidence stays.
    pub fn apply(&self, click: &mut Click) {
        let is_listed = is_invalid(0, click.user_agent.as_bytes());
        if !is_listed && self.robots.is_empty() {
            return;
        }
        match (is_listed, self.is_robot(click.user_agent.as_bytes())) {
            (false, true) => click.evidence |= EVIDENCE_AUTOMATED,
            (true, false) => click.user_agent = escaped(&click.user_agent).unwrap_or_else(|| PERSON_MARK.to_owned()),
            _ => {}
        }
    }
}

/// The mark, and the agent with the last character of each sign of a robot percent-encoded.
fn escaped(user_agent: &str) -> Option<String> {
    let mut text = format!("{PERSON_MARK}{user_agent}").into_bytes();
    for _ in 0..=ESCAPES_MAX {
        let Some(end) = end_of_robot_sign(&text) else {
            return String::from_utf8(text).ok().filter(|text| text.len() <= USER_AGENT_BYTES_MAX);
        };
        let escape = format!("%{:02X}", text[end - 1]);
        text.splice(end - 1..end, escape.bytes());
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENGINE: &str = "AppleWebKit/537.36 (KHTML, like Gecko)";

    fn android(model: &str, app: &str) -> String {
        format!("Mozilla/5.0 (Linux; Android 13; {model}) {ENGINE} Chrome/110.0.0.0 Mobile Safari/537.36 {app}")
    }

    fn stored(rules: &AgentRules, agent: &str) -> Click {
        let mut click = Click { user_agent: agent.to_owned(), ..Click::default() };
        rules.apply(&mut click);
        click
    }

    fn is_billed(rules: &AgentRules, agent: &str) -> bool {
        let click = stored(rules, agent);
        !is_invalid(click.evidence, click.user_agent.as_bytes())
    }

    #[test]
    fn people_in_apps_and_on_oddly_named_phones_are_billed_and_robots_there_are_not() {
        let in_app = |app| android("A1 Build/T1; wv", app);
        for agent in [
            in_app("MicroMessenger/8.0.30 Process/toolsmp WeChat/arm64"),
            in_app("Instagram 300.0 Android (33/13; 160dpi; 1024x720; Google; A1; en_US)"),
            in_app("[FB_IAB/FB4A;FBAV/400.0;FBMF/Google;FBBD/google;]"),
            in_app("AlipayDefined(nt:WIFI,ws:360|0|3.0) AliApp(AP/10.3)"),
            format!("Mozilla/5.0 (iPhone; CPU iPhone OS 17_0 like Mac OS X) {ENGINE} Mobile/15E148 TownNews/4.0"),
            android("A1", "SogouMSE,SogouMobileBrowser/6.1.0"),
            android("S1 Build/CUBOT", ""),
            android("M bot 60 Build/N1", ""),
            android("Discovery Air", ""),
            in_app("Skyscanner/7.1 TripAdvisor/60"),
            "DailyNews/412 CFNetwork/1568.100.1 Darwin/24.0.0".to_owned(),
            "DailyNews/3.1 (com.example.news; build:7; iOS 18.0.0) Alamofire/5.9.1".to_owned(),
            "RainRadar/5.2 okhttp/4.12.0".to_owned(),
            "Roku/DVP-13.1 (13.1.4.01510-CE) NewsNow/2".to_owned(),
            "HbbTV/1.5.1 (+DRM;Maker;Model;1.0;;) ChannelManager|2".to_owned(),
        ] {
            assert!(is_invalid(0, agent.as_bytes()) && is_billed(&AgentRules::default(), &agent), "{agent}");
        }
        let near_a_robots_word = "Scrapbook/3.1 (com.example.scrapbook; build:7; iOS 18.0.0) Alamofire/5.9.1";
        assert!(is_billed(&AgentRules::default(), near_a_robots_word));
        for agent in [
            in_app("MicroMessenger/8.0.30 Process/tools wechatdevtools"),
            in_app("Google-Read-Aloud"),
            in_app("NewsBot/1.2"),
            in_app("(compatible; Baiduspider 2.0)"),
            in_app("YandexBot 3.0"),
            in_app("DatadogSynthetics"),
            android("Cubot P30", "Chrome-Lighthouse"),
            android("Googlebot", ""),
            android("A1", "FeedReader/2"),
            "Sogou web spider/4.0".to_owned(),
            "NewsBot/1 CFNetwork/1568.100.1 Darwin/24.0.0".to_owned(),
            "WhatsApp/7849 CFNetwork/3826.600.41 Darwin/24.6.0".to_owned(),
            "okhttp/4.12.0 (+https://monitor.example)".to_owned(),
        ] {
            assert!(!is_billed(&AgentRules::default(), &agent), "{agent}");
        }
    }

    #[test]
    fn an_exception_outranks_every_pattern_and_the_agent_stays_readable() {
        let patterns = |texts: &[&str]| texts.iter().map(|text| AgentPattern::parse(text).unwrap()).collect();
        let rules = AgentRules { allowed: patterns(&["^shop", "kiosk"]), robots: patterns(&[r"acme/\d"]) };
        assert_eq!(stored(&rules, &android("A1", "ACME/2")).evidence, EVIDENCE_AUTOMATED);
        assert!(is_billed(&rules, &android("A1", "Acme/2 Kiosk")));
        assert_eq!(stored(&rules, &android("A1", "")).user_agent, android("A1", ""));
        assert_eq!(stored(&rules, "ShopBot/2 (Zoë|http)").user_agent, "[person] ShopBo%74/2 (Zoë%7Chtt%70)");
        for agent in ["Shop/2".to_owned(), "shop|".repeat(100), "shop".repeat(USER_AGENT_BYTES_MAX / 4)] {
            assert!(is_billed(&rules, &agent) && stored(&rules, &agent).user_agent.len() <= USER_AGENT_BYTES_MAX);
        }
        assert!(["", "a|", "(a"].into_iter().all(|text| AgentPattern::parse(text).is_none()));
    }
}
