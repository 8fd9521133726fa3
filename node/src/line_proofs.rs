//! Makes the proof of an invoice line for a download, as `clicktally audit --proof` does.
//!
//! *Reads* the books and the archive. *Writes* nothing. *Promises*: a node makes one proof at a time, on a thread of its
//! own, and stops when its caller has gone.

use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_billing::BillingError;
use clicktally_billing::batch::exported_terms;
use clicktally_billing::proofs::{InvoiceLine, audit, read_key};
use clicktally_database::Database;
use clicktally_ports::{LineProofs, Unproven};
use clicktally_proto::identity::shard_key::Partitioner;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot};

use crate::config::Config;

pub struct ArchivedProofs {
    config: Arc<Config>,
    database: Database,
    turn: Arc<Mutex<()>>,
}

impl ArchivedProofs {
    pub fn new(config: Config, database: Database) -> ArchivedProofs {
        ArchivedProofs { config: Arc::new(config), database, turn: Arc::default() }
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
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let wanted = InvoiceLine { number: number.to_owned(), line };
        let (config, database, runtime) = (Arc::clone(&self.config), self.database.clone(), Handle::current());
        let (mut answer, answered) = oneshot::channel::<Result<String, Unproven>>();
        tokio::task::spawn_blocking(move || {
            let made = runtime.block_on(async {
                tokio::select! {
                    made = make(&config, &database, &wanted) => Some(made),
                    () = answer.closed() => None,
                }
            });
            if let Some(made) = made {
                // An error means that the caller has gone.
                drop(answer.send(made.map_err(unproven)));
            }
            drop(turn);
        });
        answered.await.unwrap_or_else(|_| Err(Unproven::Unavailable("the node is shutting down".to_owned())))
    }
}

async fn make(config: &Config, database: &Database, wanted: &InvoiceLine) -> Result<String, BillingError> {
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    let mut options = config.batch_options();
    if let Some(terms) = exported_terms(database, config.cluster.groups).await? {
        options.max_ahead_ms = terms.max_ahead_ms;
    }
    let line = audit(database, &store, wanted, &options, Partitioner::new(config.cluster.groups)).await?;
    Ok(line.proof(database).await?.written())
}

fn unproven(error: BillingError) -> Unproven {
    match error {
        BillingError::NotProven(day) => Unproven::NotSigned(day.to_string()),
        BillingError::NoInvoiceLine(_) => Unproven::NothingBilled,
        error => Unproven::Unavailable(error.to_string()),
    }
}
