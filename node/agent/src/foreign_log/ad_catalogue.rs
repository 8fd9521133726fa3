//! The campaigns of ads, as a node knows them.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use clicktally_proto::ad_history::{AdHistory, Made};
use clicktally_proto::command::AdMove;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::parse_time;
use serde::Deserialize;

/// Ads that are remembered. With one more, all are asked for again.
const ADS_MAX: usize = 1_000_000;

/// Asks a node once for each ad.
pub struct AdCatalogue {
    url: String,
    client: reqwest::Client,
    campaigns: BTreeMap<TextId, Option<KnownAd>>,
}

/// The answer of `GET /v1/ads/{ad_id}`.
#[derive(Deserialize)]
struct AdAnswer {
    campaign_id: String,
    #[serde(default)]
    earlier: Vec<EarlierCampaign>,
}

#[derive(Deserialize)]
struct EarlierCampaign {
    campaign_id: Option<String>,
    until: String,
}

struct KnownAd {
    campaign: TextId,
    history: AdHistory,
    /// The campaigns of its history that the caller may see.
    earlier: BTreeMap<CampaignId, TextId>,
}

impl KnownAd {
    fn of(ad: &TextId, answer: AdAnswer) -> anyhow::Result<KnownAd> {
        let (mut history, mut earlier) = (AdHistory::default(), BTreeMap::new());
        for EarlierCampaign { campaign_id, until } in answer.earlier {
            let campaign = campaign_id.map(TextId::of).transpose()?;
            let at_ms = parse_time(&until).with_context(|| format!("'{until}' is not a time"))?;
            history.moves.insert(AdMove { ad_id: ad.id, at_ms, from: campaign.as_ref().map_or(0, |from| from.id) });
            earlier.extend(campaign.map(|from| (from.id, from)));
        }
        Ok(KnownAd { campaign: TextId::of(answer.campaign_id)?, history, earlier })
    }

    fn campaign_at(&self, ad: &TextId, time_ms: UnixMillis) -> Option<TextId> {
        let former = self.history.former_campaign(ad.id, time_ms, Made::WITHOUT_LINK).ok()?;
        former.map_or(Some(&self.campaign), |former| self.earlier.get(&former)).cloned()
    }
}

impl AdCatalogue {
    /// `url`: the base URL of a node. Nothing is asked yet.
    pub fn new(url: &str, client: reqwest::Client) -> AdCatalogue {
        AdCatalogue { url: url.to_owned(), client, campaigns: BTreeMap::new() }
    }

    /// The campaign that the ad had at this time. `None`: the catalogue does not have the ad, or hides that campaign.
    ///
    /// # Errors
    /// The node does not answer, or refuses the caller.
    #[clicktally_proto::boxed]
    pub async fn campaign_at(&mut self, ad: &TextId, time_ms: UnixMillis) -> anyhow::Result<Option<TextId>> {
        if let Some(known) = self.campaigns.get(ad) {
            return Ok(known.as_ref().and_then(|known| known.campaign_at(ad, time_ms)));
        }
        let known = self.ask(ad).await.with_context(|| {
            format!(
                "cannot ask for the campaign of ad {}: name a node with --url, and a key that may read ads with \
                 --token-file",
                ad.written()
            )
        })?;
        if self.campaigns.len() == ADS_MAX {
            self.campaigns.clear();
        }
        let campaign = known.as_ref().and_then(|known| known.campaign_at(ad, time_ms));
        self.campaigns.insert(ad.clone(), known);
        Ok(campaign)
    }

    async fn ask(&self, ad: &TextId) -> anyhow::Result<Option<KnownAd>> {
        let mut url = reqwest::Url::parse(&self.url).context("--url")?;
        url.path_segments_mut().map_err(|()| anyhow!("--url has no path"))?.pop_if_empty().extend([
            "v1",
            "ads",
            &ad.written(),
        ]);
        let response = self.client.get(url.clone()).send().await?;
        if response.status() == reqwest::StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let (status, text) = (response.status(), response.text().await?);
        let Some(answer) = serde_json::from_str(&text).ok().filter(|_| status.is_success()) else {
            bail!("{url} answers {status}: {text}");
        };
        KnownAd::of(ad, answer).map(Some)
    }
}
