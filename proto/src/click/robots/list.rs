//! The kept list of agents that declare themselves robots, crawlers, monitors or libraries.
//!
//! It is the pattern of the package `isbot`, with one alternative in each line. `docs/decisions/062-robots.md` says why
//! it stays as it is. The search takes time in proportion to the agent's length, whatever an agent contains.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

/// The name and version of the list. A click is judged by the list of the build that reads it.
pub const ROBOT_LIST: &str = "isbot 5.2.5";

const LINES: &str = include_str!("isbot-5.2.5.txt");

/// A pattern that counts only where certain texts are not before or behind it: `(?<!before)pattern(?!behind)`. The
/// engine does not look around, because that can take very long.
#[derive(Debug)]
struct Guarded {
    not_before: Option<Regex>,
    pattern: Regex,
    not_behind: Option<Regex>,
}

struct RobotList {
    plain: Regex,
    guarded: Vec<Guarded>,
}

static LIST: LazyLock<RobotList> =
    LazyLock::new(|| RobotList::read(LINES).expect("a test reads every line of the list"));

/// Whether the agent declares itself no person's browser. An empty agent declares nothing.
pub fn declares_a_robot(user_agent: &[u8]) -> bool {
    !user_agent.is_empty() && LIST.matches(user_agent)
}

/// Where one match of the list ends. No match is empty.
pub(crate) fn end_of_robot_sign(user_agent: &[u8]) -> Option<usize> {
    let plain = LIST.plain.find(user_agent).map(|found| found.end());
    plain.or_else(|| LIST.guarded.iter().find_map(|guarded| guarded.end_in(user_agent)))
}

pub(super) fn pattern(text: &str) -> Result<Regex, regex::Error> {
    // A hyphen behind a class is a range for this engine, and a hyphen for that of the list.
    let text = text.replace(r"\d-.", r"\d\-.");
    RegexBuilder::new(&text).case_insensitive(true).unicode(false).build()
}

impl RobotList {
    fn read(lines: &str) -> Result<RobotList, regex::Error> {
        let (guarded, plain): (Vec<&str>, Vec<&str>) =
            lines.lines().partition(|line| line.starts_with("(?<!") || line.contains("(?!"));
        let guarded = guarded.into_iter().map(Guarded::read).collect::<Result<_, _>>()?;
        Ok(RobotList { plain: pattern(&plain.join("|"))?, guarded })
    }

    fn matches(&self, user_agent: &[u8]) -> bool {
        self.plain.is_match(user_agent) || self.guarded.iter().any(|guarded| guarded.end_in(user_agent).is_some())
    }
}

impl Guarded {
    fn read(line: &str) -> Result<Guarded, regex::Error> {
        let before = line.strip_prefix("(?<!").and_then(|rest| rest.split_once(')'));
        let (not_before, rest) = before.map_or((None, line), |(before, rest)| (Some(before), rest));
        let (core, not_behind) = match rest.split_once("(?!") {
            Some((core, behind)) => (core, behind.strip_suffix(')')),
            None => (rest, None),
        };
        Ok(Guarded {
            not_before: not_before.map(|text| pattern(&format!("(?:{text})$"))).transpose()?,
            pattern: pattern(core)?,
            not_behind: not_behind.map(|text| pattern(&format!("^(?:{text})"))).transpose()?,
        })
    }

    fn end_in(&self, user_agent: &[u8]) -> Option<usize> {
        let is_there = |guard: &Option<Regex>, text: &[u8]| guard.as_ref().is_some_and(|guard| guard.is_match(text));
        let found = self.pattern.find_iter(user_agent).find(|found| {
            !is_there(&self.not_before, &user_agent[..found.start()])
                && !is_there(&self.not_behind, &user_agent[found.end()..])
        });
        found.map(|found| found.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phone_whose_name_ends_like_a_robot_is_a_phone() {
        let phone = "Mozilla/5.0 (Linux; Android 9; Cubot P30) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/87.0 Mobile Safari/537.36";
        assert!(!declares_a_robot(phone.as_bytes()));
        assert!(declares_a_robot(phone.replace("Cubot", "Googlebot").as_bytes()));
        assert!(!declares_a_robot(b""));
    }

    #[test]
    fn what_guards_a_pattern_counts_at_its_own_place_only() {
        let list = RobotList::read("wget\n(?<!cam)scan\njava(?!;)").unwrap();
        assert!(!list.matches(b"camscan") && !list.matches(b"a java;"));
        assert!(list.matches(b"camscan, scan") && list.matches(b"java; java 8"));
    }

    /// The agents that the list's own tests go by.
    #[test]
    #[ignore = "needs ../shared/data/agents"]
    fn the_published_browsers_are_people_and_the_published_robots_are_not_needing_agents_data() {
        let published = |name: &str| {
            let path = format!("{}/../../shared/data/agents/{name}.txt", env!("CARGO_MANIFEST_DIR"));
            std::fs::read_to_string(&path).expect(&path)
        };
        let [browsers, crawlers] = ["browsers", "crawlers"].map(published);
        let robots = |text: &str| text.lines().filter(|line| declares_a_robot(line.as_bytes())).count();
        let all = |text: &str| text.lines().filter(|line| !line.is_empty()).count();
        assert!(all(&browsers) > 200 && all(&crawlers) > 200);
        assert_eq!(robots(&browsers), 0);
        assert!(robots(&crawlers) * 100 >= all(&crawlers) * 99, "{} of {}", robots(&crawlers), all(&crawlers));
    }
}
