//! Fills in what a sender left out and what follows from the rest of its click: the type of the device from the user
//! agent, and the place from the address. What the sender names always stays.

use std::cell::RefCell;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use clicktally_proto::click::known_agents::KnownAgents;
use clicktally_proto::click::record::Click;
use clicktally_proto::counts::dimensions::country_of_region;
use maxminddb::{MaxMindDbError, PathElement, Reader, path};
use woothee::parser::Parser;

/// Without a file of places, only the type of the device is filled in.
#[derive(Default)]
pub struct Enrichment {
    places: Option<Reader<Vec<u8>>>,
}

impl fmt::Debug for Enrichment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Enrichment").field("has_places", &self.places.is_some()).finish()
    }
}

impl Enrichment {
    /// Reads a file in the MMDB format, as GeoLite2 and DB-IP have it.
    ///
    /// # Errors
    /// The file cannot be read, or has another format.
    pub fn with_places(file: &Path) -> Result<Enrichment, MaxMindDbError> {
        Ok(Enrichment { places: Some(Reader::open_readfile(file)?) })
    }

    pub fn complete(&self, click: &mut Click) {
        if click.device_type.is_empty() && !click.user_agent.is_empty() {
            remembered_device_type(&click.user_agent).clone_into(&mut click.device_type);
        }
        if click.country.is_empty()
            && click.region.is_empty()
            && let Some((country, region)) = self.place(&click.ip_address)
        {
            (click.country, click.region) = (country, region);
        }
        // Counts keep only the second part of `US-CA`.
        if click.country.is_empty()
            && let Some(country) = country_of_region(&click.region)
        {
            click.country = country.to_ascii_uppercase();
        }
    }

    /// The codes of country and region. The region is empty if the file has none.
    fn place(&self, address: &str) -> Option<(String, String)> {
        let address: IpAddr = address.parse().ok()?;
        let found = self.places.as_ref()?.lookup(address).ok()?;
        let text = |path: &[PathElement<'_>]| found.decode_path::<String>(path).ok().flatten();
        // Files with countries alone have a flat record.
        let country = text(&path!["country", "iso_code"]).or_else(|| text(&path!["country_code"]))?;
        Some((country, text(&path!["subdivisions", 0, "iso_code"]).unwrap_or_default()))
    }
}

fn remembered_device_type(user_agent: &str) -> &'static str {
    thread_local! {
        static DEVICES: RefCell<KnownAgents<&'static str>> = RefCell::default();
    }
    DEVICES.with_borrow_mut(|known| known.of(user_agent.as_bytes(), || device_type(user_agent)))
}

/// Empty if the agent does not tell.
fn device_type(user_agent: &str) -> &'static str {
    let Some(agent) = Parser::new().parse(user_agent) else { return "" };
    match agent.category {
        "smartphone" | "mobilephone" if agent.os == "iPad" => "tablet",
        "smartphone" | "mobilephone" => "mobile",
        "pc" => "desktop",
        _ => "",
    }
}

/// The browsers that clicks can be asked for, as they are written in answers.
pub const BROWSERS: [&str; 9] = [
    "Chrome",
    "Safari",
    "Firefox",
    "Edge",
    "Opera",
    "Internet Explorer",
    "SamsungBrowser",
    "Yandex Browser",
    "Vivaldi",
];

/// Whether the agent is this one of [`BROWSERS`].
pub fn is_browser(user_agent: &str, browser: &str) -> bool {
    Parser::new().parse(user_agent).is_some_and(|agent| agent.name == browser)
}

/// The operating systems that clicks can be asked for, as they are written in answers.
pub const OPERATING_SYSTEMS: [&str; 6] = ["Android", "iOS", "Windows", "macOS", "Linux", "ChromeOS"];

/// Whether the agent runs on this one of [`OPERATING_SYSTEMS`], in any version.
pub fn runs_on(user_agent: &str, operating_system: &str) -> bool {
    let Some(agent) = Parser::new().parse(user_agent) else { return false };
    let family = match agent.os {
        "iPhone" | "iPad" | "iPod" => "iOS",
        "Mac OSX" => "macOS",
        version if version.starts_with("Windows") => "Windows",
        family => family,
    };
    family == operating_system
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_device_follows_from_its_agent() {
        for (agent, expected) in [
            ("Mozilla/5.0 (iPhone; CPU iPhone OS 16_0 like Mac OS X)", "mobile"),
            ("Mozilla/5.0 (iPad; CPU OS 17_0 like Mac OS X) AppleWebKit/605.1.15 Version/17.0 Safari/604.1", "tablet"),
            ("Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/138.0.0.0 Safari/537.36", "desktop"),
            (
                "Mozilla/5.0 (Linux; Android 15; Pixel 9) AppleWebKit/537.36 Chrome/138.0.0.0 Mobile Safari/537.36",
                "mobile",
            ),
            ("curl/8.0", ""),
            ("", ""),
        ] {
            assert_eq!(device_type(agent), expected, "{agent}");
        }
    }

    #[test]
    fn each_browser_that_can_be_asked_for_is_recognised() {
        let base = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko)";
        let agents = [
            &format!("{base} Chrome/138.0.0.0 Safari/537.36"),
            "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17.0 Safari/605.1.15",
            "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
            &format!("{base} Chrome/138.0.0.0 Safari/537.36 Edge/18.17763"),
            &format!("{base} Chrome/138.0.0.0 Safari/537.36 OPR/120.0.0.0"),
            "Mozilla/5.0 (Windows NT 10.0; WOW64; Trident/7.0; rv:11.0) like Gecko",
            "Mozilla/5.0 (Linux; Android 15; SM-S921B) AppleWebKit/537.36 (KHTML, like Gecko) SamsungBrowser/27.0 Chrome/125.0.0.0 Mobile Safari/537.36",
            &format!("{base} Chrome/136.0.0.0 YaBrowser/25.6.0.0 Safari/537.36"),
            &format!("{base} Chrome/136.0.0.0 Safari/537.36 Vivaldi/7.4.3684.55"),
        ];
        for (browser, agent) in BROWSERS.into_iter().zip(agents) {
            let found: Vec<&str> = BROWSERS.into_iter().filter(|browser| is_browser(agent, browser)).collect();
            assert_eq!(found, [browser], "{agent}");
        }
        assert!(!is_browser("curl/8.0", "Chrome"));
    }

    #[test]
    fn a_whole_code_of_a_region_names_the_country() {
        let country = |region: &str| {
            let mut click = Click { region: region.into(), ..Click::default() };
            Enrichment::default().complete(&mut click);
            click.country
        };
        assert_eq!(["US-CA", "CA", "eu-west"].map(country), ["US", "", ""]);
    }

    #[test]
    fn a_place_is_filled_in_only_if_the_click_names_none() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/places/places.mmdb");
        let enrichment = Enrichment::with_places(Path::new(file)).unwrap();
        let completed = |ip_address: &str, country: &str| {
            let mut click = Click { ip_address: ip_address.into(), country: country.into(), ..Click::default() };
            enrichment.complete(&mut click);
            (click.country, click.region)
        };
        let place = |country: &str, region: &str| (country.to_owned(), region.to_owned());
        assert_eq!(completed("203.0.113.4", ""), place("US", "CA"));
        assert_eq!(completed("203.0.113.4", "DE"), place("DE", ""));
        assert_eq!(completed("192.0.2.9", ""), place("DE", ""));
        assert_eq!(completed("2001:db8::1", ""), place("PT", ""));
        assert_eq!(completed("10.0.0.1", ""), place("", ""));
        assert!(Enrichment::with_places(Path::new("Cargo.toml")).is_err());
    }
}
