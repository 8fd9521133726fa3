//! The address that a new link, tracker, pixel or postback begins with.
//!
//! `CLICKTALLY_URL` often names an admin port or a loopback address, and no visitor reaches those.

use std::time::Duration;

use clap::Args;
use clicktally_agent::token::TokenOptions;
use clicktally_api::state::webhook_hosts;
use reqwest::Url;
use serde::Deserialize;

use super::answer::{accepted, address};

pub(super) const LOOK_UP_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct LinkAddress {
    /// URL of the nodes.
    #[arg(long, env = "CLICKTALLY_URL", default_value = "http://127.0.0.1:8080")]
    pub url: String,
    /// Where browsers reach the nodes. Default: --url, or that node's [node] public_url if --url is an admin port or a
    /// loopback address. A link with --event-id or --lease asks no node.
    #[arg(long, env = "CLICKTALLY_NODE__PUBLIC_URL", value_name = "URL")]
    public_url: Option<String>,
    #[command(flatten)]
    pub token: TokenOptions,
}

/// The part of `GET /v1/session` that tells the addresses.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Addresses {
    pub public_url: Option<String>,
    pub is_admin_port: bool,
}

fn is_loopback(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| webhook_hosts::is_loopback(&url))
}

impl LinkAddress {
    pub(super) async fn public(&self, may_ask: bool) -> String {
        if let Some(given) = self.public_url.as_ref().filter(|given| !given.is_empty()) {
            return given.clone();
        }
        let may_be_private = is_loopback(&self.url) || self.token.client_certificate.is_some();
        let told = if may_ask && may_be_private { self.ask().await.unwrap_or_default() } else { Addresses::default() };
        chosen(&self.url, told)
    }

    async fn ask(&self) -> anyhow::Result<Addresses> {
        let request = self.token.client()?.get(address(&Url::parse(&self.url)?, &["v1", "session"])?);
        Ok(accepted(request.timeout(LOOK_UP_DEADLINE).send().await?).await?.json().await?)
    }
}

/// The address for visitors: the one that was asked, unless they cannot reach it and the node has told a better one.
pub fn chosen(asked: &str, Addresses { public_url, is_admin_port }: Addresses) -> String {
    if is_admin_port && public_url.is_none() {
        tracing::warn!("visitors cannot reach the admin port {asked}: give --public-url, or set [node] public_url");
    }
    let is_better = |public: &String| is_admin_port || is_loopback(asked) && !is_loopback(public);
    public_url.filter(is_better).unwrap_or_else(|| asked.to_owned())
}
