//! Nodes that join a running cluster by the command line, as an operator adds them, or by themselves.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context;
use clicktally_embedded::port;

use crate::cluster::Cluster;
use crate::eventually::HANG_MAX;
use crate::node_process::NodeProcess;

impl Cluster {
    /// The configuration of node 1, with its own identity and addresses, and without data. The founders stay the same,
    /// because it is not one of them. Returns the node, not started, and its peer address.
    pub fn prepare_newcomer(&mut self, id: u64) -> anyhow::Result<(NodeProcess, SocketAddr)> {
        let founder = self.node(1)?.config().to_owned();
        let free = || port::choose_free().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let (http, peer) = (free()?, free()?);
        let folder = founder.with_file_name(format!("node-{id}"));
        std::fs::create_dir(&folder)?;
        let own = [
            ("http_listen", http.to_string()),
            ("peer_listen", peer.to_string()),
            ("data_dir", folder.display().to_string()),
        ];
        let path = folder.with_extension("toml");
        std::fs::write(&path, joining_config(&founder, id, &own)?)?;
        Ok((NodeProcess::new(id, format!("http://{http}"), self.binary()?.to_owned(), path), peer))
    }

    /// The same node with `[cluster] auto_join`, so that it adds itself. One that only captures holds no replica.
    pub fn prepare_auto_joiner(&mut self, id: u64, only_captures: bool) -> anyhow::Result<NodeProcess> {
        let (process, peer) = self.prepare_newcomer(id)?;
        let mut config: toml::Table = std::fs::read_to_string(process.config())?.parse()?;
        let node = config.get_mut("node").and_then(toml::Value::as_table_mut).context("no [node]")?;
        node.insert("peer_advertise".into(), peer.to_string().into());
        if only_captures {
            node.insert("roles".into(), toml::Value::Array(vec!["capture".into()]));
        }
        let cluster = config.get_mut("cluster").and_then(toml::Value::as_table_mut).context("no [cluster]")?;
        cluster.insert("joins".into(), false.into());
        cluster.insert("auto_join".into(), true.into());
        if only_captures {
            cluster.insert("holds_replicas".into(), false.into());
        }
        std::fs::write(process.config(), config.to_string())?;
        Ok(process)
    }

    /// Runs `clicktally cluster …` against this node. The command is ended if it takes longer than any wait here may.
    pub async fn command(&self, url: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = tokio::process::Command::new(self.binary()?);
        let ends = command.arg("cluster").args(arguments).args(["--url", url]).kill_on_drop(true).output();
        let output = tokio::time::timeout(HANG_MAX, ends).await;
        let output = output.with_context(|| format!("{arguments:?} has not ended in {HANG_MAX:?}"))??;
        anyhow::ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

/// The configuration in this file, for a node that joins with the id. `own`: other values for keys of `[node]`.
pub(crate) fn joining_config(file: &Path, id: u64, own: &[(&str, String)]) -> anyhow::Result<String> {
    let mut config: toml::Table = std::fs::read_to_string(file)?.parse()?;
    let node = config.get_mut("node").and_then(toml::Value::as_table_mut).context("no [node]")?;
    node.insert("id".into(), toml::Value::Integer(i64::try_from(id)?));
    node.extend(own.iter().map(|(key, value)| ((*key).to_owned(), value.as_str().into())));
    let cluster = config.get_mut("cluster").and_then(toml::Value::as_table_mut).context("no [cluster]")?;
    cluster.insert("joins".into(), true.into());
    Ok(config.to_string())
}
