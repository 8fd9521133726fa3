//! `clicktally link make`: a link for one impression, or a tracker or a pixel for all impressions of an ad.

use anyhow::{Context, anyhow, ensure};
use clap::builder::PossibleValuesParser;
use clap::{ArgGroup, Args};
use clicktally_api::access::host_pattern::HostPattern;
use clicktally_api::access::signed_link::{LinkKeys, SignedLink, destination};
use clicktally_api::links::tracker_url::{
    AD_SERVERS, MADE_MS, NewTracker, Unsigned, after_days_s, pixel_url, signed_url,
};
use clicktally_capture::signatures::PricedEvent;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::lease::LeaseToken;
use clicktally_proto::limits::EVENT_ID_BYTES_MAX;
use clicktally_proto::signed_price::SignedPrice;
use reqwest::{StatusCode, Url};
use serde_json::json;
use serde_json::value::to_raw_value;

use super::amount::parse_amount;
use super::answer::{accepted, address};
use super::link_address::{LOOK_UP_DEADLINE, LinkAddress};

pub(super) const NO_KEY: &str = "the file has no key: add one with `clicktally link add-key`";
const LINK_DAYS: u64 = 30;
/// A link ends so long before its lease, so that its click reaches Kafka while the money is reserved.
const LEASE_MARGIN_S: u64 = 2;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pasted")))]
pub(super) struct LinkOptions {
    /// The destination of the redirect: a web address or the link of an app. {click_id} in its query is replaced by the
    /// id of the click. A tracker lets its ad server fill other macros, and answers 204 without a destination.
    #[arg(long, value_name = "URL", required_unless_present_any = ["tracker", "impression"])]
    to: Option<String>,
    /// The ad whose clicks or impressions are counted.
    #[arg(long, value_name = "ID")]
    ad: String,
    /// The campaign. Default: the one that the catalogue has for the ad at each click, while that is of the same
    /// advertiser.
    #[arg(long, value_name = "ID")]
    campaign: Option<String>,
    /// The link counts once for each event id. Default: a new one.
    #[arg(long, value_name = "ID")]
    event_id: Option<String>,
    /// What the click costs, such as 0.42, if that is less than the campaign's price.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_price, requires = "campaign", allow_negative_numbers = true)]
    price: Option<SignedPrice>,
    /// The lease that pays for the click. The link then counts only while the lease lasts.
    #[arg(long, value_name = "ID", conflicts_with = "days")]
    lease: Option<String>,
    /// For how many days it counts clicks: by default 30, and for a tracker or a pixel without end. It redirects for as long as its
    /// key exists.
    #[arg(long)]
    days: Option<u64>,
    /// Makes a tracker: one URL that is pasted into a creative, and counts every person.
    #[arg(long, group = "pasted", conflicts_with_all = ["event_id", "price", "lease"])]
    tracker: bool,
    /// Makes a pixel: one URL that is pasted into a creative as an image, and counts every impression.
    #[arg(long, group = "pasted", conflicts_with_all = ["to", "event_id", "price", "lease", "host", "pass"])]
    impression: bool,
    /// Adds the macros of this ad server. gam is Google Ad Manager.
    #[arg(long = "for", value_name = "SYSTEM", requires = "pasted", value_parser = PossibleValuesParser::new(AD_SERVERS.map(|(name, _)| name)))]
    ad_server: Option<String>,
    /// Another host that url= may lead to, such as m.shop.example or *.shop.example. Repeat it for more.
    #[arg(long, value_name = "HOST", requires = "tracker", value_parser = parse_host)]
    host: Vec<String>,
    /// Another parameter to pass on, besides utm_* and the click ids of ad platforms. Repeat it for more.
    #[arg(long, value_name = "NAME", requires = "tracker")]
    pass: Vec<String>,
    #[command(flatten)]
    nodes: LinkAddress,
}

pub(super) fn parse_price(text: &str) -> Result<SignedPrice, String> {
    let price = SignedPrice::of_micros(parse_amount(text)?);
    price.ok_or_else(|| "give an amount from 0.01 to 1000000, with at most two decimals".to_owned())
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    HostPattern::parse(text)
        .map(|_| text.to_owned())
        .ok_or("give a host like shop.example, shop.example:8443 or *.shop.example")
}

impl LinkOptions {
    /// Whether the URL is pasted into a creative, and so serves many impressions.
    pub(super) fn is_pasted(&self) -> bool {
        self.tracker || self.impression
    }

    pub(super) async fn make(&self, keys: &LinkKeys) -> anyhow::Result<String> {
        // A link with a wrong id would redirect and never count.
        for (flag, id) in [("--ad", Some(self.ad.as_str())), ("--campaign", self.campaign.as_deref())] {
            id.map(TextId::of).transpose().map_err(|error| anyhow!("{flag} {error}"))?;
        }
        // An ad server makes a link for each impression. It must not wait, and may have no way to the catalogue.
        let may_ask = self.event_id.is_none() && self.lease.is_none();
        let public_url = self.nodes.public(may_ask).await;
        let url = if self.impression {
            pixel_url(
                keys,
                &self.new_tracker(String::new()),
                &public_url,
                self.ad_server.as_deref(),
                SystemClock.now_ms(),
            )
        } else {
            signed_url(keys, &self.content(keys)?, &public_url, self.ad_server.as_deref())
        };
        let url = url.map_err(|error| match error {
            Unsigned::NoKey => anyhow!(NO_KEY),
            Unsigned::TooLong => anyhow!("{error}: shorten --to"),
        })?;
        if may_ask {
            match self.look_up().await {
                Ok(Some(warning)) => tracing::warn!("{warning}"),
                Err(error) if self.is_pasted() => tracing::warn!("the campaign was not checked: {error:#}"),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(url)
    }

    fn new_tracker(&self, to: String) -> NewTracker<'_> {
        let (hosts, pass) = (self.host.clone(), self.pass.clone());
        NewTracker { ad: &self.ad, campaign: self.campaign.as_deref(), to, hosts, pass, days: self.days }
    }

    fn content(&self, keys: &LinkKeys) -> anyhow::Result<SignedLink> {
        let now_ms = SystemClock.now_ms();
        let wrong = "--to must be an http(s) URL or the link of an app, such as https://shop.example/shoes";
        let to = self.to.as_deref().map(|to| destination(to).context(wrong)).transpose()?.unwrap_or_default();
        if self.tracker {
            return Ok(self.new_tracker(to).content(now_ms));
        }
        let mut until = after_days_s(now_ms, self.days.unwrap_or(LINK_DAYS));
        let mut click = json!({ "ad_id": self.ad, "campaign_id": self.campaign });
        if self.campaign.is_none() {
            click[MADE_MS] = now_ms.into();
        }
        let event_id = self.event_id.clone().unwrap_or_else(|| hex::encode(draw::<16>()));
        ensure!(
            (1..=EVENT_ID_BYTES_MAX).contains(&event_id.len()),
            "--event-id must have 1 to {EVENT_ID_BYTES_MAX} bytes"
        );
        if let Some(lease) = &self.lease {
            let read =
                LeaseToken::read(lease.as_bytes()).context("--lease must be the lease_id of POST /v1/budget/leases")?;
            until = read.id.ends_s.saturating_sub(LEASE_MARGIN_S);
            ensure!(until > now_ms / 1_000, "the lease is over, or ends within {LEASE_MARGIN_S} s: draw a longer one");
            click["impression_token"] = lease.as_str().into();
        }
        if let Some((price, campaign)) = self.price.zip(self.campaign.as_deref()) {
            let lease = self.lease.as_deref().unwrap_or_default();
            let token = keys.sign_price(PricedEvent { campaign, event_id: &event_id }, price, lease);
            click["impression_token"] = token.context(NO_KEY)?.into();
        }
        click["event_id"] = event_id.into();
        Ok(SignedLink { to, until, click: to_raw_value(&click)?, tracker: None })
    }

    /// Asks the nodes for the campaign, or without one for the ad. Returns a warning if they do not know it.
    async fn look_up(&self) -> anyhow::Result<Option<String>> {
        let (path, id, consequence) = match &self.campaign {
            Some(campaign) => ("campaigns", campaign, "are not billed: create the campaign"),
            None => ("ads", &self.ad, "are refused: give --campaign, or assign the ad"),
        };
        let url = address(&Url::parse(&self.nodes.url)?, &["v1", path, id])?;
        let answer = self.nodes.token.client()?.get(url).timeout(LOOK_UP_DEADLINE).send().await?;
        if answer.status() == StatusCode::NOT_FOUND {
            let what = if self.impression && self.campaign.is_none() { "impressions" } else { "clicks" };
            return Ok(Some(format!("unknown {} {id:?}, so its {what} {consequence}", path.trim_end_matches('s'))));
        }
        accepted(answer).await.map(|_| None)
    }
}

#[allow(clippy::disallowed_methods)] // Keys and ids must not repeat.
pub(super) fn draw<const N: usize>() -> [u8; N] {
    std::array::from_fn(|_| rand::random())
}
