//! `clicktally link`: signed links, trackers and postbacks, and signed prices.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_api::access::signed_link::{LinkError, LinkKeys, revocation_of, secret_text, tokens_of};
use clicktally_api::links::check_link::LinkCheck;
use clicktally_api::links::tracker_url::postback_url;
use clicktally_capture::signatures::PricedEvent;
use clicktally_node::interface::read_link_keys;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::signed_price::SignedPrice;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::whole_file;
use reqwest::Url;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use toml_edit::{DocumentMut, value};

use super::answer::{accepted, address};
use super::link_address::{LOOK_UP_DEADLINE, LinkAddress};
use super::link_make::{LinkOptions, NO_KEY, draw, parse_price};
use super::result::show;
use super::{Output, say};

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
    /// Prints a signed link that counts one click of an ad, a tracker that counts every person, or a pixel that counts
    /// every impression.
    #[command(after_help = "Example:\n  \
        clicktally link make --campaign spring --ad ad_1 --to https://shop.example/shoes\n  \
        clicktally link make --tracker --for revive --campaign spring --ad ad_1 --to https://shop.example/shoes\n  \
        clicktally link make --impression --for revive --campaign spring --ad ad_1")]
    Make(Box<LinkOptions>),
    /// Prints the URL at which a shop reports conversions. It adds click_id, event_id, value, currency and goal.
    Postback {
        /// The advertiser whose shop reports the conversions.
        #[arg(long, value_name = "ID")]
        advertiser: String,
        #[command(flatten)]
        nodes: LinkAddress,
    },
    /// Says how the URL of a tracker, a link or a postback would be read, and counts nothing. Fails if it would not count.
    Check {
        /// As a browser would request it, in quotes.
        url: String,
        /// URL of a node, which also looks the ad, the campaign and the advertiser up. Without it, only the URL is read.
        #[arg(long = "url", env = "CLICKTALLY_URL", value_name = "URL")]
        node: Option<String>,
        #[command(flatten)]
        token: TokenOptions,
    },
    /// Ends a tracker, a pixel, a postback or a link, by an entry in the file of keys.
    Revoke {
        /// As it was printed.
        #[arg(value_name = "URL")]
        signed: String,
    },
    /// Prints the impression_token of a click that costs less than its campaign's price.
    SignPrice {
        /// In the campaign's currency, such as 0.42.
        #[arg(value_name = "AMOUNT", value_parser = parse_price, allow_negative_numbers = true)]
        price: SignedPrice,
        /// The click's campaign.
        #[arg(long, value_name = "ID")]
        campaign: String,
        /// The click's event id. The price holds for no other click.
        #[arg(long, value_name = "ID")]
        event_id: String,
        /// The lease that pays for the click.
        #[arg(long, value_name = "ID")]
        lease: Option<String>,
    },
}

fn read_keys(path: &Path) -> anyhow::Result<LinkKeys> {
    read_link_keys(path).context(
        "give the nodes' file of link keys with --keys; if they have none, add a key with `clicktally link add-key`",
    )
}

pub(super) async fn run(LinkCommand { keys, action }: LinkCommand, output: Output) -> anyhow::Result<()> {
    let prints_json = match &action {
        LinkAction::Make(options) => options.is_pasted(),
        LinkAction::Postback { .. } | LinkAction::Revoke { .. } | LinkAction::Check { .. } => true,
        // Programs read the plain text of these, whatever `--output` says.
        LinkAction::AddKey | LinkAction::SignPrice { .. } => false,
    };
    let (field, result) = match action {
        LinkAction::AddKey => ("message", add_key(&keys)?),
        LinkAction::Make(options) => ("url", options.make(&read_keys(&keys)?).await?),
        LinkAction::Postback { advertiser, nodes } => {
            TextId::of(advertiser.as_str()).map_err(|error| anyhow::anyhow!("--advertiser {error}"))?;
            let (keys, base) = (read_keys(&keys)?, nodes.public(true).await);
            ("url", postback_url(&keys, advertiser, &base, SystemClock.now_ms()).ok().context(NO_KEY)?)
        }
        LinkAction::Check { url, node, token } => return check(&url, &read_keys(&keys)?, node, &token, output).await,
        LinkAction::Revoke { signed } => ("message", revoke(&keys, &signed)?),
        LinkAction::SignPrice { price, campaign, event_id, lease } => {
            let click = PricedEvent { campaign: &campaign, event_id: &event_id };
            ("token", read_keys(&keys)?.sign_price(click, price, &lease.unwrap_or_default()).context(NO_KEY)?)
        }
    };
    say(&if output == Output::Json && prints_json { json!({ field: result }).to_string() } else { result });
    Ok(())
}

async fn check(
    url: &str,
    keys: &LinkKeys,
    node: Option<String>,
    token: &TokenOptions,
    output: Output,
) -> anyhow::Result<()> {
    let read = LinkCheck::of(url, keys, SystemClock.now_ms()).map_err(anyhow::Error::msg)?;
    let looked_up = async {
        let node = Url::parse(&node.context("give the address of a node with --url")?)?;
        let request = token.client()?.post(address(&node, &["v1", "links", "check"])?).json(&json!({ "url": url }));
        anyhow::Ok(accepted(request.timeout(LOOK_UP_DEADLINE).send().await?).await?.json::<Value>().await?)
    };
    let mut shown = looked_up.await.unwrap_or_else(|error| {
        tracing::warn!("the catalogue was not asked whether it has the ad, the campaign or the advertiser: {error:#}");
        json!(read)
    });
    let counts = shown["counts"] == true;
    if let Some(fields) = shown.as_object_mut().filter(|_| output == Output::Table) {
        let doubts = fields.get_mut("doubts").and_then(Value::as_array_mut);
        doubts.into_iter().flatten().for_each(|doubt| *doubt = json!({ "doubt": doubt }));
        fields.retain(|_, value| !value.is_null() && *value != json!([]));
    }
    show(&shown, output)?;
    anyhow::ensure!(counts, "this URL would count nothing");
    Ok(())
}

/// The name of a key is its time, so the newest is the last.
fn add_key(path: &Path) -> anyhow::Result<String> {
    let name: String = format_time(SystemClock.now_ms()).chars().filter(char::is_ascii_digit).collect();
    add_entry(path, &name, secret_text(draw()))?;
    Ok(format!("key {name} is in {}: give the file to every node, and to what signs links", path.display()))
}

fn revoke(path: &Path, signed: &str) -> anyhow::Result<String> {
    let token = tokens_of(signed).next().unwrap_or_else(|| signed.to_owned());
    match read_keys(path)?.read_query::<IgnoredAny>(&format!("t={token}")) {
        Ok(_) => add_entry(path, &revocation_of(&token), format_time(SystemClock.now_ms()))?,
        Err(LinkError::Revoked) => {}
        Err(error) => {
            return Err(error).context(format!("give the whole URL, and its key file instead of {}", path.display()));
        }
    }
    Ok(format!("it is revoked in {}: give the file to every node", path.display()))
}

fn add_entry(path: &Path, name: &str, text: String) -> anyhow::Result<()> {
    let file = if path.exists() { std::fs::read_to_string(path)? } else { String::new() };
    let mut entries: DocumentMut = file.parse().map_err(|_| anyhow::anyhow!("{} is not TOML", path.display()))?;
    entries[name] = value(text);
    Ok(whole_file::replace(path, entries.to_string().as_bytes(), whole_file::PRIVATE)?)
}
