//! Which clicks a question is about, from its parameters. Pure.

use std::net::IpAddr;

use clicktally_capture::enrichment::{BROWSERS, OPERATING_SYSTEMS, is_browser, runs_on};
use clicktally_proto::click::click_rule::{ClickRule, ClickTraits};
use clicktally_proto::counts::dimensions::{Dimension, DimensionFilter, FilterError, OTHER, country_of_region};
use ipnet::IpNet;
use thiserror::Error;

use crate::text_forms::query_parameters::Parameters;

/// The parameters that choose clicks.
pub const FILTERS: [&str; 7] = [
    "filter_country",
    "filter_region",
    "filter_device",
    "filter_user_agent",
    "filter_ad_format",
    "filter_ip",
    "filter_id",
];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FilterParameterError {
    #[error(transparent)]
    Value(#[from] FilterError),
    #[error("filter_id must be dimension:value, or several of them joined by commas: country:US,device:mobile")]
    Form,
    #[error("there is no filter by '{0}'; known: country, region, device, ad_format, browser, os, ip")]
    Dimension(String),
    #[error("an address must be one of IPv4 or IPv6, or a network such as 203.0.113.0/24")]
    Address,
    #[error("'{0}' is neither a type of device nor a known browser; known browsers: {known}", known = BROWSERS.join(", "))]
    Browser(String),
    #[error("'{0}' is not a known operating system; known: {known}", known = OPERATING_SYSTEMS.join(", "))]
    OperatingSystem(String),
    #[error("{0} is filtered twice")]
    Twice(&'static str),
    #[error(
        "countries share the codes of their regions, so '{0}' needs its country: write it as US-CA, or also filter by \
         country. For a whole country, filter by country alone"
    )]
    RegionWithoutCountry(String),
    #[error("the region '{0}' is not in the country of the filter: leave one of them out")]
    RegionElsewhere(String),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClickFilter {
    /// What cells are counted by.
    pub dimensions: DimensionFilter,
    address: Option<IpNet>,
    /// One of [`BROWSERS`].
    browser: Option<&'static str>,
    /// One of [`OPERATING_SYSTEMS`].
    os: Option<&'static str>,
}

impl ClickFilter {
    /// `None`: the cells answer. Otherwise the clicks must be looked at one by one.
    pub fn rule(self) -> Option<ClickRule> {
        let ClickFilter { dimensions, address, browser, os } = self;
        let is_from = |text: &str, network: &IpNet| {
            text.parse().is_ok_and(|address: IpAddr| network.contains(&address.to_canonical()))
        };
        let chooses = move |click: &ClickTraits<'_>| {
            dimensions.matches(click.dimensions)
                && address.is_none_or(|network| is_from(click.ip_address, &network))
                && browser.is_none_or(|browser| is_browser(click.user_agent, browser))
                && os.is_none_or(|os| runs_on(click.user_agent, os))
        };
        (address.is_some() || browser.is_some() || os.is_some()).then(|| ClickRule::new(chooses))
    }

    fn add(&mut self, name: &str, value: &str) -> Result<(), FilterParameterError> {
        let dimension = match name {
            "country" => Dimension::Country,
            "region" => return self.add_region(value),
            "device" | "device_type" => Dimension::DeviceType,
            "ad_format" | "format" => Dimension::AdFormat,
            // Capture reads the type of a device from its user agent if the click does not name it.
            "user_agent" => match self.dimensions.add(Dimension::DeviceType, value) {
                Err(FilterError::Unknown { .. }) => return self.add_browser(value),
                added => return Ok(added?),
            },
            "browser" => return self.add_browser(value),
            "os" => return self.add_os(value),
            "ip" | "ip_address" => return self.add_address(value),
            other => return Err(FilterParameterError::Dimension(other.chars().take(64).collect())),
        };
        Ok(self.dimensions.add(dimension, value)?)
    }

    /// Call it after the country is added. `US` is the country, as programs for other aggregators ask for it.
    fn add_region(&mut self, value: &str) -> Result<(), FilterParameterError> {
        let [_, country, ..] = self.dimensions.texts();
        if value.eq_ignore_ascii_case("US") && country.as_ref().is_none_or(|country| country == "US") {
            return if country.is_none() { self.add("country", value) } else { Ok(()) };
        }
        self.dimensions.add(Dimension::Region, value)?;
        let is_code = !["none", OTHER].iter().any(|word| word.eq_ignore_ascii_case(value));
        match (country_of_region(value), country) {
            (Some(own), None) => self.add("country", own),
            (Some(own), Some(country)) if !own.eq_ignore_ascii_case(&country) => {
                Err(FilterParameterError::RegionElsewhere(value.to_owned()))
            }
            (None, None) if is_code => Err(FilterParameterError::RegionWithoutCountry(value.to_owned())),
            _ => Ok(()),
        }
    }

    fn add_browser(&mut self, value: &str) -> Result<(), FilterParameterError> {
        let browser = one_of(&BROWSERS, value).map_err(FilterParameterError::Browser)?;
        self.browser.replace(browser).map_or(Ok(()), |_| Err(FilterParameterError::Twice("browser")))
    }

    fn add_os(&mut self, value: &str) -> Result<(), FilterParameterError> {
        let os = one_of(&OPERATING_SYSTEMS, value).map_err(FilterParameterError::OperatingSystem)?;
        self.os.replace(os).map_or(Ok(()), |_| Err(FilterParameterError::Twice("os")))
    }

    fn add_address(&mut self, value: &str) -> Result<(), FilterParameterError> {
        let found = value.parse::<IpNet>().ok().or_else(|| Some(value.parse::<IpAddr>().ok()?.to_canonical().into()));
        let former = self.address.replace(found.ok_or(FilterParameterError::Address)?);
        former.map_or(Ok(()), |_| Err(FilterParameterError::Twice("ip")))
    }
}

/// # Errors
/// A value is not known, or something is filtered twice. No filter is ever ignored.
pub fn filter_of(parameters: &Parameters) -> Result<ClickFilter, FilterParameterError> {
    let mut wanted = Vec::new();
    for (name, value) in parameters {
        if name == "filter_id" {
            for part in value.split(',') {
                let (name, value) = part.split_once(':').ok_or(FilterParameterError::Form)?;
                wanted.push((name.trim(), value.trim()));
            }
        } else if let Some(name) = name.strip_prefix("filter_") {
            wanted.push((name, value.as_str()));
        }
    }
    wanted.sort_by_key(|(name, _)| *name == "region");
    let mut filter = ClickFilter::default();
    wanted.into_iter().try_for_each(|(name, value)| filter.add(name, value))?;
    Ok(filter)
}

/// As the answer repeats it.
pub fn written_filter(filter: ClickFilter) -> Option<String> {
    let value = |text: &str| if text.is_empty() { "none".to_owned() } else { text.to_owned() };
    let parts = Dimension::ALL.into_iter().zip(filter.dimensions.texts());
    let mut parts: Vec<String> =
        parts.filter_map(|(dimension, text)| Some(format!("{}:{}", dimension.name(), value(&text?)))).collect();
    parts.extend(filter.browser.map(|browser| format!("browser:{browser}")));
    parts.extend(filter.os.map(|os| format!("os:{os}")));
    parts.extend(filter.address.map(|address| format!("ip:{address}")));
    (!parts.is_empty()).then(|| parts.join(","))
}

/// The name as answers write it. The error is the beginning of an unknown one.
fn one_of(known: &[&'static str], name: &str) -> Result<&'static str, String> {
    known.iter().copied().find(|known| known.eq_ignore_ascii_case(name)).ok_or_else(|| name.chars().take(64).collect())
}

#[cfg(test)]
mod tests {
    use clicktally_proto::counts::dimensions::Dimensions;

    use super::*;

    fn filter(parameters: &[(&str, &str)]) -> Result<ClickFilter, FilterParameterError> {
        filter_of(&parameters.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    fn written(parameters: &[(&str, &str)]) -> Result<Option<String>, FilterParameterError> {
        filter(parameters).map(written_filter)
    }

    #[test]
    fn a_filter_has_several_spellings_and_one_meaning() {
        let expected = Ok(Some("device_type:mobile,country:US".to_owned()));
        assert_eq!(written(&[("filter_country", "us"), ("filter_device", "mobile")]), expected);
        assert_eq!(written(&[("filter_id", "country:US, device:phone"), ("last_minutes", "5")]), expected);
        assert_eq!(written(&[("filter_country", "USA"), ("filter_user_agent", "mobile")]), expected);
        assert_eq!(written(&[("filter_region", "none")]), Ok(Some("region:none".to_owned())));
        assert_eq!(written(&[("last_minutes", "5")]), Ok(None));
        assert_eq!(written(&[("filter_id", "os:ios")]), Ok(Some("os:iOS".to_owned())));
        let expected = Ok(Some("browser:Firefox,ip:203.0.113.0/24".to_owned()));
        assert_eq!(written(&[("filter_user_agent", "firefox"), ("filter_ip", "203.0.113.0/24")]), expected);
        assert_eq!(written(&[("filter_id", "browser:Firefox,ip:203.0.113.0/24")]), expected);
    }

    #[test]
    fn a_region_is_always_that_of_one_country() {
        for california in ["region:us-ca", "region:CA,country:US", "region:US-CA,country:USA"] {
            assert_eq!(written(&[("filter_id", california)]), Ok(Some("country:US,region:CA".to_owned())));
        }
        assert_eq!(written(&[("filter_region", "US")]), Ok(Some("country:US".to_owned())));
        assert_eq!(written(&[("filter_region", "CA")]), Err(FilterParameterError::RegionWithoutCountry("CA".into())));
        let elsewhere = written(&[("filter_region", "US-CA"), ("filter_country", "ES")]);
        assert_eq!(elsewhere, Err(FilterParameterError::RegionElsewhere("US-CA".into())));
    }

    #[test]
    fn what_cannot_be_answered_is_refused_and_never_ignored() {
        assert_eq!(written(&[("filter_ip", "203.0.113")]), Err(FilterParameterError::Address));
        assert_eq!(written(&[("filter_id", "US")]), Err(FilterParameterError::Form));
        assert_eq!(written(&[("filter_id", "colour:red")]), Err(FilterParameterError::Dimension("colour".to_owned())));
        let unknown = written(&[("filter_user_agent", "netscape")]);
        assert_eq!(unknown, Err(FilterParameterError::Browser("netscape".to_owned())));
        let twice = written(&[("filter_device", "mobile"), ("filter_user_agent", "mobile")]);
        assert_eq!(twice, Err(FilterParameterError::Value(FilterError::Twice("device_type"))));
        let twice = written(&[("filter_id", "ip:10.0.0.1"), ("filter_ip", "10.0.0.1")]);
        assert_eq!(twice, Err(FilterParameterError::Twice("ip")));
    }

    #[test]
    fn only_a_filter_that_no_count_knows_looks_at_clicks() {
        let chooses = |parameters: &[(&str, &str)], ip_address: &str| {
            let dimensions = Dimensions::of([b"", b"US", b"", b""]);
            let rule = filter(parameters).unwrap().rule()?;
            Some(rule.chooses(&ClickTraits { ip_address, user_agent: "", dimensions }))
        };
        assert_eq!(chooses(&[("filter_country", "US")], "10.0.0.1"), None);
        assert_eq!(chooses(&[("filter_ip", "10.0.0.1"), ("filter_country", "US")], "10.0.0.1"), Some(true));
        assert_eq!(chooses(&[("filter_ip", "10.0.0.1"), ("filter_country", "DE")], "10.0.0.1"), Some(false));
        assert_eq!(chooses(&[("filter_ip", "10.0.0.1")], "::ffff:10.0.0.1"), Some(true));
        assert_eq!(chooses(&[("filter_ip", "10.0.0.0/8")], "11.0.0.1"), Some(false));
        assert_eq!(chooses(&[("filter_ip", "2001:db8::/32")], "2001:db8::7"), Some(true));
        assert_eq!(chooses(&[("filter_ip", "10.0.0.0/8")], ""), Some(false));
    }

    #[test]
    fn an_operating_system_chooses_its_own_agents_alone() {
        let agents = [
            "Mozilla/5.0 (Linux; Android 15; Pixel 9) AppleWebKit/537.36 Chrome/138.0.0.0 Mobile Safari/537.36",
            "Mozilla/5.0 (iPad; CPU OS 17_0 like Mac OS X) AppleWebKit/605.1.15 Version/17.0 Safari/604.1",
            "Mozilla/5.0 (Windows NT 6.1; Win64; x64; rv:115.0) Gecko/20100101 Firefox/115.0",
            "Mozilla/5.0 (Macintosh; Intel Mac OS X 10.15; rv:140.0) Gecko/20100101 Firefox/140.0",
            "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
            "Mozilla/5.0 (X11; CrOS x86_64 14541.0.0) AppleWebKit/537.36 Chrome/138.0.0.0 Safari/537.36",
            "",
        ];
        for (os, own) in OPERATING_SYSTEMS.into_iter().zip(agents) {
            let mut filter = ClickFilter::default();
            filter.add("os", os).unwrap();
            let rule = filter.rule().expect("no cell knows it");
            let click = |user_agent| ClickTraits { ip_address: "", user_agent, dimensions: Default::default() };
            let chosen: Vec<&str> = agents.into_iter().filter(|agent| rule.chooses(&click(agent))).collect();
            assert_eq!(chosen, [own], "{os}");
        }
        let unknown = written(&[("filter_id", "os:Amiga")]);
        assert_eq!(unknown, Err(FilterParameterError::OperatingSystem("Amiga".to_owned())));
    }
}
