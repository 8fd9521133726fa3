//! `clicktally link`: signed links, which report the clicks of those who follow them, and signed prices.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};
use clicktally_api::access::signed_link::{
    LinkKeys, PricedEvent, SignedLink, TOKEN_BYTES_MAX, secret_text, web_address,
};
use clicktally_node::interface::read_link_keys;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::EVENT_ID_BYTES_MAX;
use clicktally_proto::signed_price::SignedPrice;
use clicktally_proto::text::decimal::{Finer, parse_scaled};
use clicktally_proto::text::time::format_time;
use clicktally_runtime::whole_file;
use serde_json::json;
use serde_json::value::to_raw_value;
use toml_edit::{DocumentMut, value};

use super::say;

const DAY_S: u64 = 86_400;
const NO_KEY: &str = "the file has no key: add one with `clicktally link add-key`";

#[derive(Debug, Args)]
pub struct LinkCommand {
    /// The file of keys, as `[capture] link_keys` of the nodes names it.
    #[arg(
        long,
        global = true,
        env = "CLICKTALLY_CAPTURE__LINK_KEYS",
        value_name = "FILE",
        default_value = "link-keys.toml"
    )]
    keys: PathBuf,
    #[command(subcommand)]
    action: LinkAction,
}

#[derive(Debug, Subcommand)]
enum LinkAction {
    /// Adds a key that signs links from now on. Links signed with older keys remain valid.
    AddKey,
    /// Prints a signed link that counts one click of an ad and redirects to its destination.
    #[command(after_help = "Example:\n  \
        clicktally link make --campaign spring --ad ad_1 --to https://shop.example/shoes")]
    Make {
        /// The destination of the redirect. {click_id} in its query is replaced by the id of the click.
        #[arg(long, value_name = "URL")]
        to: String,
        #[arg(long, value_name = "ID")]
        ad: String,
        /// The campaign. Default: the one that the catalogue has for the ad.
        #[arg(long, value_name = "ID")]
        campaign: Option<String>,
        /// The link counts once for each event id. Default: a new one.
        #[arg(long, value_name = "ID")]
        event_id: Option<String>,
        /// What the click costs, such as 0.42, if that is less than the campaign's price.
        #[arg(long, value_name = "AMOUNT", value_parser = parse_price, requires = "campaign")]
        price: Option<SignedPrice>,
        /// For how many days the link counts clicks. It redirects for as long as its key exists.
        #[arg(long, default_value_t = 30)]
        days: u64,
        /// URL of the nodes, as browsers reach them.
        #[arg(long, env = "CLICKTALLY_URL", default_value = "http://127.0.0.1:8080")]
        url: String,
    },
    /// Prints the impression_token of a click that costs less than its campaign's price.
    SignPrice {
        /// In the campaign's currency, such as 0.42.
        #[arg(value_name = "AMOUNT", value_parser = parse_price)]
        price: SignedPrice,
        #[arg(long, value_name = "ID")]
        campaign: String,
        #[arg(long, value_name = "ID")]
        event_id: String,
        /// The lease that pays for the click.
        #[arg(long, value_name = "ID")]
        lease: Option<String>,
    },
}

fn parse_price(text: &str) -> Result<SignedPrice, &'static str> {
    let price = parse_scaled(text, 6, Finer::Refuse).ok().and_then(SignedPrice::of_micros);
    price.ok_or("give an amount from 0.01 to 1000000, with at most two decimals")
}

fn read_keys(path: &Path) -> anyhow::Result<LinkKeys> {
    read_link_keys(path).context("add a key with `clicktally link add-key`")
}

pub(super) fn run(command: LinkCommand) -> anyhow::Result<()> {
    match command.action {
        LinkAction::AddKey => add_key(&command.keys),
        LinkAction::Make { to, ad, campaign, event_id, price, days, url } => {
            let now_ms = SystemClock.now_ms();
            let event_id = event_id.unwrap_or_else(|| hex::encode(draw::<16>()));
            let to = web_address(&to).context("--to must be an http(s) URL, such as https://shop.example/shoes")?;
            check_click(&ad, campaign.as_deref(), &event_id)?;
            let keys = read_keys(&command.keys)?;
            let mut click = json!({ "ad_id": ad, "campaign_id": campaign, "event_id": event_id });
            if let Some((price, campaign)) = price.zip(campaign.as_deref()) {
                let token = keys.sign_price(PricedEvent { campaign, event_id: &event_id }, price, "");
                click["impression_token"] = token.context(NO_KEY)?.into();
            }
            let until = (now_ms / 1_000).saturating_add(days.saturating_mul(DAY_S));
            let token = keys.sign(&SignedLink { to, until, click: to_raw_value(&click)? }).context(NO_KEY)?;
            anyhow::ensure!(
                token.len() <= TOKEN_BYTES_MAX,
                "the token would have more than {TOKEN_BYTES_MAX} bytes: shorten --to"
            );
            say(&format!("{}/v1/click?t={token}", url.trim_end_matches('/')));
            Ok(())
        }
        LinkAction::SignPrice { price, campaign, event_id, lease } => {
            let click = PricedEvent { campaign: &campaign, event_id: &event_id };
            say(&read_keys(&command.keys)?.sign_price(click, price, &lease.unwrap_or_default()).context(NO_KEY)?);
            Ok(())
        }
    }
}

/// A link with such a click would redirect and never count.
fn check_click(ad: &str, campaign: Option<&str>, event_id: &str) -> anyhow::Result<()> {
    for (flag, id) in [("--ad", Some(ad)), ("--campaign", campaign)] {
        id.map(TextId::of).transpose().map_err(|error| anyhow::anyhow!("{flag} {error}"))?;
    }
    let fits = (1..=EVENT_ID_BYTES_MAX).contains(&event_id.len());
    anyhow::ensure!(fits, "--event-id must have 1 to {EVENT_ID_BYTES_MAX} bytes");
    Ok(())
}

/// The name of a key is its time, so the newest is the last.
fn add_key(path: &Path) -> anyhow::Result<()> {
    let text = if path.exists() { std::fs::read_to_string(path)? } else { String::new() };
    let mut keys: DocumentMut = text.parse().map_err(|_| anyhow::anyhow!("{} is not TOML", path.display()))?;
    let name: String = format_time(SystemClock.now_ms()).chars().filter(char::is_ascii_digit).collect();
    keys[&name] = value(secret_text(draw()));
    whole_file::replace(path, keys.to_string().as_bytes(), whole_file::PRIVATE)?;
    say(&format!("key {name} is in {}: give the file to every node, and to what signs links", path.display()));
    Ok(())
}

#[allow(clippy::disallowed_methods)] // Keys and ids must not repeat.
fn draw<const N: usize>() -> [u8; N] {
    std::array::from_fn(|_| rand::random())
}
