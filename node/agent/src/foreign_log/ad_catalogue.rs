//! The campaigns of ads, as a node knows them.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use clicktally_proto::identity::id_text::TextId;

/// Ads that are remembered. With one more, all are asked for again.
const ADS_MAX: usize = 1_000_000;

/// Asks a node once for each ad.
pub struct AdCatalogue {
    url: String,
    client: reqwest::Client,
    campaigns: BTreeMap<TextId, Option<TextId>>,
}

impl AdCatalogue {
    /// `url`: the base URL of a node. Nothing is asked yet.
    pub fn new(url: &str, client: reqwest::Client) -> AdCatalogue {
        AdCatalogue { url: url.to_owned(), client, campaigns: BTreeMap::new() }
    }

    /// `None`: the catalogue does not have the ad.
    ///
    /// # Errors
    /// The node does not answer, or refuses the caller.
    #[clicktally_proto::boxed]
    pub async fn campaign_of(&mut self, ad: &TextId) -> anyhow::Result<Option<TextId>> {
        if let Some(known) = self.campaigns.get(ad) {
            return Ok(known.clone());
        }
        let campaign = self.ask(&ad.written()).await.with_context(|| {
            format!(
                "cannot ask for the campaign of ad {}: name a node with --url, and a key that may read ads with \
                 --token-file",
                ad.written()
            )
        })?;
        if self.campaigns.len() == ADS_MAX {
            self.campaigns.clear();
        }
        self.campaigns.insert(ad.clone(), campaign.clone());
        Ok(campaign)
    }

    async fn ask(&self, ad: &str) -> anyhow::Result<Option<TextId>> {
        let mut url = reqwest::Url::parse(&self.url).context("--url")?;
        url.path_segments_mut().map_err(|()| anyhow!("--url has no path"))?.pop_if_empty().extend(["v1", "ads", ad]);
        let response = self.client.get(url.clone()).send().await?;
        if response.status() == reqwest::StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let (status, text) = (response.status(), response.text().await?);
        let answer: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        let Some(campaign) = answer["campaign_id"].as_str().filter(|_| status.is_success()) else {
            bail!("{url} answers {status}: {text}");
        };
        Ok(Some(TextId::of(campaign)?))
    }
}
