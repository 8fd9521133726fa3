//! The clicks of a run: a steady load from its beginning to its end, and the storms beside it.

use std::sync::Arc;

use clicktally_agent::load::LoadWatch;
use clicktally_kafka::KafkaConnection;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};

use crate::sent::Sent;
use crate::trial_load::{LoadTarget, TrialLoad};

/// How far event times are behind the wall clock. Their minute is over, so their windows fire at once. Nodes refuse
/// clicks that are five minutes old, and the rest of that time is for outages.
pub const BEHIND_S: u64 = 75;
/// The oldest click of [`Traffic::fill_open_minutes`] may take this long to reach the log before it is late.
const FILL_MARGIN_S: u64 = 20;
/// Clicks per second of the steady load, unless a run names another rate.
pub const RATE: u64 = 1_000;
/// The ads of one load. Each load has its own, so that a wrong count names its load.
const ADS: u64 = 200;
pub const CAMPAIGNS: u64 = 20;
/// More loads than any schedule has.
const LOADS_MAX: u64 = 1_000;

/// What the loads have had acknowledged together.
#[derive(Debug, Clone, Default)]
pub struct Acknowledged(Arc<Mutex<Vec<Arc<LoadWatch>>>>);

impl Acknowledged {
    pub fn add(&self, load: Arc<LoadWatch>) {
        self.0.lock().push(load);
    }

    pub fn clicks(&self) -> u64 {
        self.0.lock().iter().map(|watch| watch.acknowledged()).sum()
    }
}

/// A sender beside the loads reads it while it sends a click. It is locked while the traffic rests.
pub type Gate = Arc<RwLock<()>>;

pub struct Traffic {
    target: LoadTarget,
    /// Ads and campaigns are numbered from here on.
    first: u64,
    seed: u64,
    rate: u64,
    /// `None` while the traffic rests.
    steady: Option<TrialLoad>,
    gate: Gate,
    closed_gate: Option<OwnedRwLockWriteGuard<()>>,
    storm: Option<TrialLoad>,
    loads: u64,
    acknowledged: Acknowledged,
    /// By the loads that have ended.
    sent: Sent,
}

impl Traffic {
    /// `first`: the number of the first ad and of the first campaign. `rate`: clicks per second of the steady load.
    pub fn start(target: LoadTarget, first: u64, seed: u64, rate: u64) -> anyhow::Result<Traffic> {
        let mut traffic = Traffic {
            target,
            first,
            seed,
            rate,
            steady: None,
            gate: Gate::default(),
            closed_gate: None,
            storm: None,
            loads: 0,
            acknowledged: Acknowledged::default(),
            sent: Sent::default(),
        };
        traffic.go_on()?;
        Ok(traffic)
    }

    /// Gives clicks to every minute that is not final yet, as in a cluster that has run for long. So a block is
    /// published and written in each minute of the run, amid the faults.
    pub async fn fill_open_minutes(&mut self) -> anyhow::Result<()> {
        let behind_s = self.target.allowed_lateness_ms / 1_000 - FILL_MARGIN_S;
        let arguments = format!(
            "--behind-s={behind_s} --span-s={} --clicks=5000 --rate=0 --http-percent=0 --late-percent=0 \
             --beyond-horizon-percent=0",
            behind_s - BEHIND_S
        );
        self.begin_storm(&Vec::from_iter(arguments.split(' '))).await?;
        self.end_storm().await
    }

    pub fn gate(&self) -> Gate {
        Arc::clone(&self.gate)
    }

    /// Returns once all clicks are acknowledged. No more come until [`Traffic::go_on`].
    pub async fn rest(&mut self) -> anyhow::Result<()> {
        if self.closed_gate.is_none() {
            self.closed_gate = Some(self.gate().write_owned().await);
        }
        self.end_storm().await?;
        if let Some(steady) = self.steady.take() {
            self.sent.add(&steady.end().await?);
        }
        Ok(())
    }

    pub fn go_on(&mut self) -> anyhow::Result<()> {
        self.closed_gate = None;
        if self.steady.is_none() {
            self.steady = Some(self.begin(&[&format!("--rate={}", self.rate)])?);
        }
        Ok(())
    }

    pub fn acknowledged(&self) -> Acknowledged {
        self.acknowledged.clone()
    }

    /// The numbers of all ads that may get clicks.
    pub fn ads(first: u64) -> std::ops::RangeInclusive<u64> {
        first..=first + ADS * LOADS_MAX
    }

    /// Starts one more load, which goes on until [`Traffic::end_storm`].
    pub async fn begin_storm(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        self.end_storm().await?;
        self.storm = Some(self.begin(arguments)?);
        Ok(())
    }

    /// Returns once all of its clicks are acknowledged.
    pub async fn end_storm(&mut self) -> anyhow::Result<()> {
        if let Some(storm) = self.storm.take() {
            self.sent.add(&storm.end().await?);
        }
        Ok(())
    }

    /// Records that cannot be read were written beside the loads.
    pub fn add_malformed(&mut self, records: u64) {
        self.sent.malformed += records;
    }

    pub fn log(&self) -> KafkaConnection {
        KafkaConnection::plaintext(self.target.kafka.clone())
    }

    /// Ends all loads. Returns what they sent, once all of it is acknowledged.
    pub async fn end(mut self) -> anyhow::Result<Sent> {
        self.rest().await?;
        Ok(self.sent)
    }

    fn begin(&mut self, arguments: &[&str]) -> anyhow::Result<TrialLoad> {
        let (first, seed, number) = (self.first, self.seed, self.loads);
        let ads = [
            format!("--first-ad={}", first + number * ADS),
            format!("--ads={ADS}"),
            format!("--first-campaign={first}"),
            format!("--campaigns={CAMPAIGNS}"),
            format!("--seed={}", seed.wrapping_add(number)),
            format!("--run-id=chaos-{first}-{seed}-{number}"),
            "--clicks=1".to_owned(),
            format!("--behind-s={BEHIND_S}"),
        ];
        let arguments: Vec<&str> = ads.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        let load = TrialLoad::start(&self.target, &arguments)?;
        self.acknowledged.add(load.watch());
        self.loads += 1;
        Ok(load)
    }
}
