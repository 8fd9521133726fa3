//! Which clicks are general invalid traffic (GIVT), by rules that need only the click itself.
//!
//! This is a *definition*: the stream and the batch share it, and each applies it in its own way.

use std::cell::RefCell;

use super::known_agents::KnownAgents;
use super::robots::declares_a_robot;
use crate::limits::USER_AGENT_BYTES_MAX;

/// Capture found that the request is automated (declared prefetch, known data-centre agent, …).
pub const EVIDENCE_AUTOMATED: u32 = 1;

/// True if any evidence bit is set or the user agent declares a robot. Ignores ASCII case.
///
/// It judges a stored click. A click as it was sent first passes `AgentRules::apply`.
pub fn is_invalid(evidence: u32, user_agent: &[u8]) -> bool {
    thread_local! {
        static ROBOTS: RefCell<KnownAgents<bool>> = RefCell::default();
    }
    let is_robot = || ROBOTS.with_borrow_mut(|known| known.of(user_agent, || declares_a_robot(user_agent)));
    evidence != 0 || (!user_agent.is_empty() && is_robot())
}

/// As much of a user agent as a click holds: its beginning, or else the part in which a robot declares itself.
pub fn storable_agent(agent: &str) -> &str {
    let part = |from: usize| {
        let rest = &agent[agent.floor_char_boundary(from)..];
        &rest[..rest.floor_char_boundary(USER_AGENT_BYTES_MAX)]
    };
    let is_robot = |text: &&str| declares_a_robot(text.as_bytes());
    if agent.len() <= USER_AGENT_BYTES_MAX || !is_robot(&agent) {
        return part(0);
    }
    (0..agent.len()).step_by(USER_AGENT_BYTES_MAX / 2).map(part).find(is_robot).unwrap_or(part(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERSON: &str = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36";

    #[test]
    fn declared_robots_and_evidence_are_invalid() {
        assert!(is_invalid(0, b"Mozilla/5.0 (compatible; GoogleBot/2.1)"));
        assert!(is_invalid(EVIDENCE_AUTOMATED, b""));
        assert!(!is_invalid(0, PERSON.as_bytes()));
        assert!(!is_invalid(0, b""));
    }

    #[test]
    fn a_long_agent_is_cut_without_hiding_a_robot() {
        let long = format!("{PERSON}{}", " Größe/1.0".repeat(300));
        for (agent, is_robot) in [(long.clone(), false), (format!("{long} GoogleBot/2.1"), true)] {
            let stored = storable_agent(&agent);
            assert_eq!((stored.len() <= USER_AGENT_BYTES_MAX, is_invalid(0, stored.as_bytes())), (true, is_robot));
        }
    }

    #[test]
    fn a_remembered_verdict_is_what_a_search_finds() {
        let agent = |n: usize| {
            let kind = ["", "SpiderX", "bOt", "Gecko", "CRAWLER"][n % 5];
            format!("{PERSON} {}{kind}/{n}", "Gecko ".repeat(n % 70))
        };
        for n in (0..5_000).chain(0..5_000) {
            assert_eq!(is_invalid(0, agent(n).as_bytes()), matches!(n % 5, 1 | 2 | 4), "{}", agent(n));
        }
    }
}
