//! `up --regions 2`: a second system beside the first one.

use anyhow::Context;
use clicktally_embedded::Mirror;
use clicktally_node::config::Config;

use super::UpOptions;
use super::system::LocalSystem;
use crate::tools::shown_step::shown_step;

/// The names of the two regions. The second one has a folder of its name.
pub(super) const PRIMARY: &str = "primary";
pub(super) const SECONDARY: &str = "secondary";

/// The second region, and the mirror that carries its clicks.
pub(super) struct Secondary {
    system: LocalSystem,
    mirror: Mirror,
}

impl Secondary {
    pub(super) async fn start(
        options: &UpOptions,
        mut config: Config,
        primary: &LocalSystem,
    ) -> anyhow::Result<Secondary> {
        let folder = options.data_dir.canonicalize().context("opening the data folder")?;
        let http_port = match options.http_port {
            0 => 0,
            first => first.saturating_add(u16::try_from(options.nodes)?),
        };
        let own = UpOptions { data_dir: folder.join(SECONDARY), http_port, ..options.clone() };
        config.archive.location = own.data_dir.join("archive").display().to_string();
        let region = &mut config.region;
        (region.name, region.number, region.primary) = (SECONDARY.to_owned(), 1, PRIMARY.to_owned());
        region.secondaries.clear();
        region.primary_url.clone_from(&primary.nodes[0].http);
        let system = LocalSystem::start(&own, &config).await?;
        let (from, to) = (system.kafka.bootstrap(), primary.kafka.bootstrap());
        let _step = shown_step("waiting for MirrorMaker to start".to_owned());
        let mirror = Mirror::start(&folder.join("mirror"), SECONDARY, &from, &to).await?;
        Ok(Secondary { system, mirror })
    }

    /// Like [`LocalSystem::supervise`], and for the mirror too.
    pub(super) async fn supervise(&mut self) -> anyhow::Result<()> {
        let restart_mirror = async {
            loop {
                let status = self.mirror.exited().await;
                tracing::warn!(?status, "MirrorMaker exited; restarting it");
                if let Err(error) = self.mirror.restart().await {
                    return error;
                }
            }
        };
        tokio::select! {
            ended = self.system.supervise() => ended,
            error = restart_mirror => Err(error.into()),
        }
    }

    pub(super) fn ready_line(&self, options: &UpOptions) -> String {
        let urls = self.system.urls();
        if options.print_env {
            format!("CLICKTALLY_SECONDARY_URL={}", urls[0])
        } else {
            format!("  secondary   {}", urls.join("  "))
        }
    }

    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.mirror.stop().await?;
        self.system.stop().await
    }
}
