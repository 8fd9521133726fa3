//! Makes the proof of an invoice line for a download, as `clicktally audit --proof` does.
//!
//! *Reads* the books and the archive. *Writes* the proofs that it has made into PostgreSQL, for all nodes. *Promises*: a
//! node makes one proof at a time, on a thread of its own, and finishes it also if its caller has gone. *On restart* the
//! next download begins an unfinished proof again.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ArchiveStore;
use clicktally_billing::BillingError;
use clicktally_billing::proofs::{InvoiceLine, audit, keep_proof, kept_proof, read_key};
use clicktally_database::Database;
use clicktally_ports::{LineProofs, Unproven};
use clicktally_proto::identity::shard_key::Partitioner;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};

use crate::config::Config;
use crate::rules::with_rules;

/// A proof that takes longer is given up, so that other lines get their turn.
const MAKING_DEADLINE: Duration = Duration::from_secs(30 * 60);

pub struct ArchivedProofs {
    config: Arc<Config>,
    database: Database,
    making: Arc<Mutex<()>>,
    /// Kept proofs are large, so they are read one at a time.
    reading: Mutex<()>,
    stop: watch::Receiver<bool>,
}

impl ArchivedProofs {
    pub fn new(config: Config, database: Database, stop: watch::Receiver<bool>) -> ArchivedProofs {
        ArchivedProofs { config: Arc::new(config), database, making: Arc::default(), reading: Mutex::default(), stop }
    }

    async fn kept(&self, wanted: &InvoiceLine) -> Result<Option<String>, Unproven> {
        let _turn = self.reading.lock().await;
        kept_proof(&self.database, wanted).await.map_err(unproven)
    }
}

#[async_trait::async_trait]
impl LineProofs for ArchivedProofs {
    async fn public_key(&self) -> Option<String> {
        let file = Some(self.config.invoices.key_file.clone()).filter(|file| !file.is_empty())?;
        let read = move || read_key(file.as_ref()).ok().map(|key| key.public().to_string());
        tokio::task::spawn_blocking(read).await.ok().flatten()
    }

    async fn proof(&self, number: &str, line: usize) -> Result<String, Unproven> {
        let wanted = InvoiceLine { number: number.to_owned(), line };
        if let Some(kept) = self.kept(&wanted).await? {
            return Ok(kept);
        }
        let turn = Arc::clone(&self.making).lock_owned().await;
        // The turn before may have made this proof.
        if let Some(kept) = self.kept(&wanted).await? {
            return Ok(kept);
        }
        let (config, database, runtime) = (Arc::clone(&self.config), self.database.clone(), Handle::current());
        let mut stop = self.stop.clone();
        let made = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            runtime.block_on(async {
                tokio::select! {
                    made = make(&config, &database, &wanted) => made.map_err(unproven),
                    () = tokio::time::sleep(MAKING_DEADLINE) => Err(Unproven::Unavailable("it took too long".into())),
                    _ = stop.wait_for(|stop| *stop) => Err(Unproven::Unavailable("the node is shutting down".into())),
                }
            })
        });
        made.await.unwrap_or_else(|error| Err(Unproven::Unavailable(error.into())))
    }
}

async fn make(config: &Config, database: &Database, wanted: &InvoiceLine) -> Result<String, BillingError> {
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    let config = with_rules(config, database).await?;
    let options = config.batch_options();
    let line = audit(database, &store, wanted, &options, Partitioner::new(config.cluster.groups)).await?;
    let proof = line.proof(database).await?;
    Ok(keep_proof(database, wanted, proof).await)
}

fn unproven(error: BillingError) -> Unproven {
    match error {
        BillingError::NotProven(day) => Unproven::NotSigned(day.to_string()),
        BillingError::NoInvoiceLine(_) => Unproven::NothingBilled,
        error => Unproven::Unavailable(error.into()),
    }
}
