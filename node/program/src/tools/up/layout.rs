//! The ports of a data folder. They are chosen once and remembered, because members know each other by address.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, bail};
use clicktally_embedded::port;
use clicktally_runtime::whole_file;
use serde::{Deserialize, Serialize};

use super::UpOptions;

pub(super) const LAYOUT_FILE: &str = "layout.toml";

/// The ports, chosen at the first start and kept from then on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub kafka_port: u16,
    pub postgres_port: u16,
    pub nodes: Vec<NodePorts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePorts {
    pub http: u16,
    pub peer: u16,
    /// From the first start with `--secure` on.
    pub admin: Option<u16>,
}

impl Layout {
    /// Reads the ports of the folder, or chooses and writes them.
    ///
    /// # Errors
    /// The folder has another number of nodes, or cannot be used.
    pub fn of(folder: &Path, options: &UpOptions) -> anyhow::Result<Layout> {
        let path = folder.join(LAYOUT_FILE);
        let kept = path.exists().then(|| Layout::read(&path, options)).transpose()?;
        let mut layout = kept.clone().map_or_else(|| Layout::choose(options), Ok)?;
        while options.secure
            && let Some(lacking) = layout.nodes.iter().position(|node| node.admin.is_none())
        {
            let free = port::choose_free().context("finding a free port")?;
            let is_new = layout.ports().all(|port| port != free);
            layout.nodes[lacking].admin = is_new.then_some(free);
        }
        if kept.as_ref() != Some(&layout) {
            whole_file::replace(&path, toml::to_string(&layout)?.as_bytes(), whole_file::PUBLIC)
                .with_context(|| format!("writing {}", path.display()))?;
        }
        Ok(layout)
    }

    fn read(path: &Path, options: &UpOptions) -> anyhow::Result<Layout> {
        let text = std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        // A single node has no peer that would look for it at its former port.
        let remedy = if options.production { "delete it" } else { "restore it, or start with a new --data-dir" };
        let layout: Layout =
            toml::from_str(&text).with_context(|| format!("{} is damaged; {remedy}", path.display()))?;
        let held = layout.nodes.len();
        if held as u64 != options.nodes {
            bail!(
                "{} holds {held} nodes: give --nodes {held}, or another --data-dir",
                whole_file::folder_of(path).display()
            );
        }
        Ok(layout)
    }

    fn choose(options: &UpOptions) -> anyhow::Result<Layout> {
        // A free port is not chosen twice. Only a wished one may be among the others.
        let mut taken = BTreeSet::new();
        let mut free = |wished: u16| -> anyhow::Result<u16> {
            let is_granted = wished != 0 && port::is_free(wished) && taken.insert(wished);
            if is_granted {
                return Ok(wished);
            }
            loop {
                let port = port::choose_free().context("finding a free port")?;
                if taken.insert(port) {
                    return Ok(port);
                }
            }
        };
        let mut nodes = Vec::new();
        for number in 0..options.nodes {
            let wished = match options.http_port {
                0 => 0,
                first => first.saturating_add(u16::try_from(number)?),
            };
            nodes.push(NodePorts { http: free(wished)?, peer: free(0)?, admin: None });
        }
        Ok(Layout { kafka_port: free(0)?, postgres_port: free(0)?, nodes })
    }

    fn ports(&self) -> impl Iterator<Item = u16> {
        let of_nodes = self.nodes.iter().flat_map(|node| [node.http, node.peer].into_iter().chain(node.admin));
        [self.kafka_port, self.postgres_port].into_iter().chain(of_nodes)
    }

    /// # Errors
    /// Names a port that is in use.
    pub fn check_free(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(LAYOUT_FILE);
        for port in self.ports() {
            if !port::is_free(port) {
                bail!(
                    "port {port}, named in {}, is in use: stop this system if it is running, or the program that uses the port",
                    path.display()
                );
            }
        }
        Ok(())
    }
}
