//! Two regions on this machine: a primary of three nodes, a secondary of one, and MirrorMaker 2 between their brokers.

use std::path::Path;

use anyhow::Context;
use clicktally_chaos_report::FaultKind;
use clicktally_embedded::Mirror;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::watch;
use url::Url;

use super::link;
use crate::cluster::{Cluster, ClusterOptions};
use crate::own_cluster::this_program;
use crate::service_proxy::ServiceProxy;
use crate::services::Services;

const PRIMARY: &str = "eu";
pub(super) const SECONDARY: &str = "us";
/// Short, because a cut must outlast it.
const LATENESS_MS: u64 = 30_000;

pub(super) struct Region {
    pub(super) cluster: Cluster,
    pub(super) services: Services,
}

pub(super) struct TwoRegions {
    pub(super) primary: Region,
    pub(super) secondary: Region,
    mirror: Mirror,
    is_cut: watch::Sender<bool>,
    /// To the secondary's broker, and to the primary's first node.
    _links: [ServiceProxy; 2],
    // After the processes that live in it.
    dir: TempDir,
}

impl Region {
    /// `keys`: more lines of `[region]`.
    async fn start(dir: &Path, name: &str, nodes: u64, keys: &str) -> anyhow::Result<Region> {
        let dir = dir.join(name);
        std::fs::create_dir(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let services = Services::for_tests(&dir).await?;
        let settings = format!("[region]\nname = {name:?}\n{keys}");
        let options = ClusterOptions { nodes, settings, allowed_lateness_ms: LATENESS_MS, ..ClusterOptions::default() };
        let mut cluster = Cluster::prepare(&dir, &this_program()?, &services, options)?;
        cluster.client = cluster.client.impatient();
        cluster.start().await?;
        Ok(Region { cluster, services })
    }
}

impl TwoRegions {
    pub(super) async fn start() -> anyhow::Result<TwoRegions> {
        let dir = tempfile::Builder::new().prefix("clicktally-chaos-").tempdir()?;
        let is_cut = watch::Sender::new(false);
        let primary = Region::start(dir.path(), PRIMARY, 3, &format!("secondaries = [{SECONDARY:?}]")).await?;
        let port = Url::parse(&primary.cluster.nodes[0].url)?.port().context("the primary has no port")?;
        let to_primary = link::open(port, is_cut.subscribe()).await?;
        let keys = format!("number = 1\nprimary = {PRIMARY:?}\nprimary_url = \"http://127.0.0.1:{}\"", to_primary.port);
        let secondary = Region::start(dir.path(), SECONDARY, 1, &keys).await?;
        let to_secondary = link::open(secondary.services.kafka.port(), is_cut.subscribe()).await?;
        let (from, to) = (format!("127.0.0.1:{}", to_secondary.port), primary.services.kafka.bootstrap());
        let mirror = Mirror::start(&dir.path().join("mirror"), SECONDARY, &from, &to).await?;
        Ok(TwoRegions { primary, secondary, mirror, is_cut, _links: [to_secondary, to_primary], dir })
    }

    pub(super) async fn inject(&mut self, kind: FaultKind) -> anyhow::Result<()> {
        match kind {
            FaultKind::RegionCut => self.is_cut.send_modify(|is_cut| *is_cut = true),
            FaultKind::MirrorKilled => self.mirror.kill().await,
            FaultKind::PrimaryDown => {
                self.primary.cluster.kill().await;
                self.primary.services.kafka.stop().await?;
            }
            _ => anyhow::bail!("{} is not a fault of regions", kind.name()),
        }
        Ok(())
    }

    pub(super) async fn undo(&mut self, kind: FaultKind) -> anyhow::Result<()> {
        match kind {
            FaultKind::MirrorKilled => self.mirror.restart().await?,
            FaultKind::PrimaryDown => {
                self.primary.services.kafka.restart().await?;
                self.primary.cluster.start_nodes(&[]).await?;
            }
            _ => self.is_cut.send_modify(|is_cut| *is_cut = false),
        }
        Ok(())
    }

    /// The secondary, as the primary's `GET /v1/regions` shows it.
    pub(super) async fn view(&self) -> anyhow::Result<Value> {
        let regions = self.primary.cluster.client.get("/v1/regions").await?;
        let found = regions["regions"].as_array().into_iter().flatten().find(|region| region["name"] == SECONDARY);
        found.cloned().with_context(|| format!("the primary does not list {SECONDARY}: {regions}"))
    }

    pub(super) async fn lag_ms(&self) -> anyhow::Result<u64> {
        let view = self.view().await?;
        view["lag_ms"].as_u64().with_context(|| format!("no lag in {view}"))
    }

    pub(super) fn copy_logs(&self, to: &Path) -> anyhow::Result<()> {
        for part in [PRIMARY, SECONDARY, "mirror"] {
            for file in std::fs::read_dir(self.dir.path().join(part))? {
                let file = file?;
                if file.path().extension().is_some_and(|extension| extension == "log") {
                    std::fs::copy(file.path(), to.join(format!("{part}-{}", file.file_name().to_string_lossy())))?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.mirror.kill().await;
        for region in [&mut self.secondary, &mut self.primary] {
            region.cluster.kill().await;
            region.services.kafka.kill().await;
            region.services.postgres.stop().await?;
        }
        Ok(())
    }
}
