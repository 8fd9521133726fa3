//! Recognises the people whom the list of robots matches. The name of an app and the model of a phone may hold any word,
//! so an agent is judged by its form: that of an app or a television is a person's, unless it declares a robot.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::list::{declares_a_robot, pattern};

struct People {
    /// Browsers and makers of phones.
    names: Regex,
    /// A web view, the HTTP client of a native app, or a television.
    app: Regex,
    /// What a robot calls itself. No ordinary word of an app's name is among these.
    declarations: Regex,
    /// Signs of a robot that count also in the model of a phone.
    robot_signs: Regex,
    /// The model of an Android device, between the groups 1 and 2.
    model: Regex,
}

static PEOPLE: LazyLock<People> = LazyLock::new(|| {
    let any_of = |parts: &[&str]| pattern(&parts.join("|")).expect("a test uses every pattern");
    People {
        names: any_of(&["cubot|fossibot", "sogou(?:mse|mobile|search)", "google[ _-](?:pixel|nexus)"]),
        app: any_of(&[
            r"; wv\)|Version/4\.0 .*Chrome/|WebView",
            r"\(iP(?:hone|ad|od).* Mobile/\w+(?:$| [^S]| S[^a])",
            r"MicroMessenger/|FB_IAB|FBAN/|Instagram \d|musical_ly|BytedanceWebview| Snapchat/| Line/| GSA/",
            r"NAVER\(|DaumApps|KAKAOTALK|baiduboxapp|AliApp\(|Weibo|AppleNews/",
            r"CFNetwork/[\d.]+ Darwin/|Alamofire/|; Scale/\d|Dalvik/\d|okhttp/\d|Cronet/|ExoPlayer|AndroidXMedia3/|UnityPlayer/|^Ktor",
            r"Smart-?TV|HbbTV/|Web0S|^Roku|Apple ?TV|tvOS|Android ?TV|CrKey/|BRAVIA|VIDAA|NetCast",
        ]),
        declarations: any_of(&[
            r"(?:bot|spider)(?:[/;)_-]| \d|$)|compatible;|crawl|scraper|fetcher|headless|devtools|https?://|preview/",
            "PTST/|synthetics|pingdom|phantomjs|selenium|playwright|puppeteer|cypress/",
            "google-|-google|googleweblight|lighthouse",
            // The system of an iPhone and a messenger fetch links that nobody has clicked.
            "^swcd |^whatsapp/",
        ]),
        robot_signs: any_of(&[
            "compatible;|crawl|headless|scrap|fetcher|devtools|[a-z]spider",
            "(?:[a-z]{5}|bing|ads)bot|google-|(?:mediapartners|apis)-google",
        ]),
        model: any_of(&[r"(\bAndroid[ /]?[\d.]*; (?:[a-z]{2}[-_][a-z]{2}; ?)?)[\w +|.-]{1,48}?( Build/|\)|; wv\))"]),
    }
});

/// For an agent that the list matches: whether it is that of an app, or matches only by the name of its phone.
pub(crate) fn is_app_or_phone(user_agent: &[u8]) -> bool {
    let People { names, app, declarations, robot_signs, model } = &*PEOPLE;
    let rest = names.replace_all(user_agent, b"_");
    if app.is_match(user_agent) {
        return !declarations.is_match(&rest);
    }
    !robot_signs.is_match(&rest) && !declares_a_robot(&model.replace_all(&rest, b"${1}_${2}"))
}
