//! One executor for each way in which a machine may be sick. A run that lists them beside a healthy one must not fail.

use std::net::SocketAddr;

use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::executor::Executor;

const FORBIDDEN: &[u8] = b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// Dropping it ends them.
pub struct SickExecutors {
    /// Each address, with words of the fault that a run reports for it. The frozen one comes last.
    pub all: Vec<(String, &'static str)>,
    _processes: [Executor; 3],
    _bucket: JoinSet<()>,
}

impl SickExecutors {
    /// Only a debug build can hold a task, so in another build the hung one is healthy.
    pub async fn start(cluster: &Cluster) -> anyhow::Result<SickExecutors> {
        let dead = Executor::start(cluster, "dead", &[]).await?;
        dead.child.kill().await;
        let frozen = Executor::start(cluster, "frozen", &[]).await?;
        frozen.child.pause();
        let hung = Executor::start(cluster, "hung", &[("CLICKTALLY_HOLD", "task/0:/")]).await?;
        let mut bucket = JoinSet::new();
        let endpoint = format!("http://{}", refuse_all(&mut bucket).await?);
        let settings = [
            // With PostgreSQL, it would find the fault at its start.
            ("CLICKTALLY_POSTGRES__URL", &*format!("postgres://{}/none", dead.address)),
            ("CLICKTALLY_ARCHIVE__LOCATION", "s3://clicks/archive"),
            ("AWS_ENDPOINT", &endpoint),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "revoked"),
            ("AWS_SECRET_ACCESS_KEY", "revoked"),
        ];
        let refused = Executor::start(cluster, "refused", &settings).await?;
        // A node does not know the route of executors, and neither does an executor of release 0.2.
        let other_build =
            cluster.nodes.first().and_then(|node| node.url.strip_prefix("http://")).context("there is no node")?;
        let all = vec![
            (dead.address, "refused"),
            (other_build.to_owned(), "same build"),
            (refused.address.clone(), "403"),
            (hung.address.clone(), "has not answered"),
            (frozen.address.clone(), "no answer"),
        ];
        Ok(SickExecutors { all, _processes: [frozen, hung, refused], _bucket: bucket })
    }

    /// The value of `[billing] executors` with these and the healthy ones.
    pub fn beside(&self, healthy: &[Executor]) -> String {
        let addresses = self.all.iter().map(|(address, _)| address).chain(healthy.iter().map(|one| &one.address));
        Vec::from_iter(addresses.map(String::as_str)).join(",")
    }
}

/// Starts a bucket that refuses every request.
async fn refuse_all(tasks: &mut JoinSet<()>) -> anyhow::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tasks.spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            // A client that has hung up needs no answer.
            let _ = client.read(&mut [0; 8_192]).await;
            let _ = client.write_all(FORBIDDEN).await;
        }
    });
    Ok(address)
}
