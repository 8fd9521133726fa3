//! The leases of a run: an ad server at each node draws on a budget that is too small for all of them. It settles some
//! leases, and abandons others, as if it had died.
//!
//! A request without an answer may have been granted. The check counts only what an ad server knew that it held.

use std::ops::Range;
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::budget_watch::{PRICE_MICROS, dollars, set_terms};
use crate::checks::{Invariant, Violation};
use crate::click_audit::Checked;
use crate::cluster_client::ClusterClient;
use crate::eventually::eventually;
use crate::workload::Workload;

/// It has no clicks, so all of its budget can be leased.
const CAMPAIGN: u64 = 9_000_003;
const BUDGET_MICROS: i64 = 20 * PRICE_MICROS;
const LIFE_S: u64 = 5;
const DRAW_EVERY: Duration = Duration::from_millis(200);
/// A node knows the time of the log only so well.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

/// A lease, while its ad server might have spent it. Monotonic times of this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub micros: i64,
    pub during: Range<Duration>,
}

/// What the ad servers have seen.
#[derive(Debug, Default)]
pub struct DrawnLeases {
    held: Vec<Held>,
    /// Keys whose repeat got another lease while the first one lived.
    granted_twice: Vec<String>,
}

pub struct LeaseWatch {
    ad_servers: Vec<Workload<DrawnLeases>>,
}

impl LeaseWatch {
    /// Makes the campaign, and begins.
    pub async fn start(client: &ClusterClient, seed: u64) -> anyhow::Result<LeaseWatch> {
        set_terms(client, CAMPAIGN, BUDGET_MICROS, 0).await?;
        let ad_server = |(number, url): (u64, &String)| {
            let (client, mut random) =
                (client.through(vec![url.clone()]), ChaCha8Rng::seed_from_u64(seed.wrapping_add(number)));
            Workload::repeat(DRAW_EVERY, async move |drawn| serve(&client, &mut random, drawn).await)
        };
        let ad_servers = (0..).zip(&client.urls).map(ad_server).collect();
        Ok(LeaseWatch { ad_servers })
    }

    pub async fn end(self) -> anyhow::Result<DrawnLeases> {
        let mut all = DrawnLeases::default();
        for ad_server in self.ad_servers {
            let DrawnLeases { held, granted_twice } = ad_server.end().await?;
            all.held.extend(held);
            all.granted_twice.extend(granted_twice);
        }
        Ok(all)
    }
}

/// Draws one lease.
async fn serve(client: &ClusterClient, random: &mut ChaCha8Rng, drawn: &mut DrawnLeases) {
    let (key, micros) = (format!("{:x}", random.random::<u64>()), random.random_range(1..=4) * PRICE_MICROS);
    let asked_at = SystemClock.monotonic();
    let Ok(lease) = draw(client, micros, &key).await else { return };
    let valid_for = Duration::from_millis(lease["valid_for_ms"].as_u64().unwrap_or(0));
    let mut during = SystemClock.monotonic()..asked_at + valid_for.saturating_sub(CLOCK_MARGIN);
    let repeated = draw(client, micros, &key).await;
    if repeated.is_ok_and(|again| again["lease_id"] != lease["lease_id"]) && during.contains(&SystemClock.monotonic()) {
        drawn.granted_twice.push(key);
    }
    if random.random_bool(0.7) {
        // The ad server shows its impressions.
        tokio::time::sleep(DRAW_EVERY).await;
        during.end = during.end.min(SystemClock.monotonic());
        let path = format!("/v1/budget/leases/{}/settle", lease["lease_id"].as_str().unwrap_or_default());
        // Without an answer it is abandoned.
        let _ = client.post(&path, &json!({ "used": dollars(0) })).await;
    }
    drawn.held.push(Held { micros, during });
}

async fn draw(client: &ClusterClient, micros: i64, key: &str) -> anyhow::Result<Value> {
    let request = json!({ "campaign_id": CAMPAIGN, "amount": dollars(micros), "life_s": LIFE_S });
    client.post_with_key("/v1/budget/leases", &request, Some(key)).await
}

impl DrawnLeases {
    /// The cluster is at rest, so every abandoned lease must come back within `patience`.
    pub async fn check(&self, client: &ClusterClient, patience: Duration) -> Checked {
        let most = most_held(&self.held);
        let mut details: Vec<String> =
            self.granted_twice.iter().map(|key| format!("the key {key} got two leases")).collect();
        if most > BUDGET_MICROS {
            details.push(format!("ad servers held {most} micros at once, of a budget of {BUDGET_MICROS}"));
        }
        let is_free =
            eventually("the whole budget is free again", patience, async || draw(client, BUDGET_MICROS, "all").await);
        details.extend(is_free.await.err().map(|error| format!("{error:#}")));
        let invariant = Invariant::LeasesFit;
        Checked {
            invariant,
            compared: format!("{} leases, with at most {most} of {BUDGET_MICROS} micros held at once", self.held.len()),
            violations: details.into_iter().map(|detail| Violation { invariant, detail }).collect(),
        }
    }
}

/// The largest sum of leases that were held at one instant, in micros.
pub fn most_held(held: &[Held]) -> i64 {
    let living = held.iter().filter(|held| !held.during.is_empty());
    let mut changes: Vec<(Duration, i64)> =
        living.flat_map(|held| [(held.during.start, held.micros), (held.during.end, -held.micros)]).collect();
    // At one instant, a lease ends before the next one begins.
    changes.sort_unstable();
    changes.into_iter().fold((0, 0), |(now, most), (_, change)| (now + change, most.max(now + change))).1
}
