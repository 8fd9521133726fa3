//! The side that asks.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionStateBuilder;
use datafusion::prelude::SessionContext;
use datafusion_distributed::{
    ChannelResolver, DistributedExt, GetWorkerInfoRequest, SessionStateBuilderExt, WorkerResolver,
};
use futures::future::join_all;
use tokio::sync::Mutex;
use url::Url;

use super::links::{EDITION_HEADER, ExecutorTls, Links, edition};
use crate::error::BillingError;

/// The machines that carry out the SQL of one command or one night.
#[derive(Debug, Clone)]
pub struct Executors {
    /// Those that were not left out. To ask a frozen machine takes half a minute, so it is not asked for each shard.
    addresses: Arc<Mutex<Vec<String>>>,
    tls: Option<ExecutorTls>,
}

struct Answering(Vec<Url>);

impl WorkerResolver for Answering {
    fn get_urls(&self) -> Result<Vec<Url>, DataFusionError> {
        Ok(self.0.clone())
    }
}

impl Executors {
    /// Each address is `HOST:PORT`. Without `tls`, connections are not encrypted.
    pub fn new(addresses: Vec<String>, tls: Option<ExecutorTls>) -> Executors {
        Executors { addresses: Arc::new(Mutex::new(addresses)), tls }
    }

    /// The same session, with its queries divided among the executors that answer now.
    ///
    /// # Errors
    /// `NoExecutor`.
    pub(crate) async fn distribute(&self, session: SessionContext) -> Result<SessionContext, BillingError> {
        let edition = HeaderValue::try_from(edition()).expect("an edition is plain text");
        let state = SessionStateBuilder::new_from_existing(session.state())
            .with_distributed_planner()
            .with_distributed_worker_resolver(self.answering().await?)
            .with_distributed_channel_resolver(Links(self.tls.clone()))
            .with_distributed_passthrough_headers(HeaderMap::from_iter([(
                HeaderName::from_static(EDITION_HEADER),
                edition,
            )]))?
            // Otherwise small files would be read here, and a broken executor would be found on the busiest day.
            .with_distributed_file_scan_config_bytes_per_partition(1)?
            .with_distributed_metrics_collection(false)?;
        Ok(SessionContext::new_with_state(state.build()))
    }

    async fn answering(&self) -> Result<Answering, BillingError> {
        let mut addresses = self.addresses.lock().await;
        let (mut kept, mut urls, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        let answers = join_all(addresses.iter().map(|address| self.ask(address))).await;
        for (address, answer) in addresses.iter().zip(answers) {
            match answer {
                Ok(url) => {
                    kept.push(address.clone());
                    urls.push(url);
                }
                Err(reason) => {
                    tracing::warn!(address, reason, "this executor is excluded");
                    reasons.push(format!("{address}: {reason}"));
                }
            }
        }
        if kept.is_empty() {
            return Err(BillingError::NoExecutor(reasons.join("; ")));
        }
        *addresses = kept;
        Ok(Answering(urls))
    }

    /// Its URL if it can take part, or why it cannot.
    async fn ask(&self, address: &str) -> Result<Url, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let url = Url::parse(&format!("{scheme}://{address}")).map_err(|error| error.to_string())?;
        let asked = async {
            let mut executor = Links(self.tls.clone()).get_worker_client_for_url(&url).await?;
            executor.get_worker_info(GetWorkerInfoRequest {}).await
        };
        let (theirs, ours) = (asked.await.map_err(|error| error.message().into_owned())?.version, edition());
        if theirs == ours { Ok(url) } else { Err(format!("it is {theirs}, and this program is {ours}")) }
    }
}
