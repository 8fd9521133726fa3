//! Recognises the people whom the list of robots matches. The model of a phone and the name of an app may hold any
//! word, so the list is asked again without them.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::list::{declares_a_robot, pattern};

struct People {
    /// Browsers and makers of phones.
    names: Regex,
    /// Signs of a robot that count also in a model or an app.
    robot_signs: Regex,
    /// The model of an Android device, between the groups 1 and 2.
    model: Regex,
    /// A web view of Android or iOS, or an app that hides those signs.
    app: Regex,
    /// Patterns of the list that apps use to describe themselves and the device.
    app_words: Regex,
}

static PEOPLE: LazyLock<People> = LazyLock::new(|| {
    let any_of = |parts: &[&str]| pattern(&parts.join("|")).expect("a test uses every pattern");
    People {
        names: any_of(&["cubot", "sogou(?:mse|mobile|search)", "google[ _-](?:pixel|nexus)"]),
        robot_signs: any_of(&[
            "compatible;|crawl|headless|scrap|fetcher|devtools|[a-z]spider",
            "(?:[a-z]{5}|bing|ads)bot|google-|(?:mediapartners|apis)-google",
        ]),
        model: any_of(&[r"(\bAndroid[ /]?[\d.]*; (?:[a-z]{2}[-_][a-z]{2}; ?)?)[\w +|.-]{1,48}?( Build/|\)|; wv\))"]),
        app: any_of(&[
            r"; wv\)|Version/4\.0 .*Chrome/|WebView",
            r"\(iP(?:hone|ad|od).* Mobile/\w+(?:$| [^S]| S[^a])",
            r"MicroMessenger/|FB_IAB|FBAN/|Instagram \d|musical_ly|BytedanceWebview| Snapchat/| Line/| GSA/",
            r"NAVER\(|DaumApps|KAKAOTALK|baiduboxapp|AliApp\(|Weibo|AppleNews/",
        ]),
        app_words: any_of(&[
            "news|tools|google|sogou|discovery|radar|feed|download|insight|proxy",
            r"24x7|\.com\b|@|\||\(\)|/1\.0;|;$",
        ]),
    }
});

/// For an agent that the list matches: whether it matches only the name of a phone or an app.
pub(crate) fn is_app_or_phone(user_agent: &[u8]) -> bool {
    let People { names, robot_signs, model, app, app_words } = &*PEOPLE;
    let rest = names.replace_all(user_agent, b"_");
    if robot_signs.is_match(&rest) {
        return false;
    }
    let rest = model.replace_all(&rest, b"${1}_${2}");
    !declares_a_robot(&if app.is_match(user_agent) { app_words.replace_all(&rest, b"_") } else { rest })
}
