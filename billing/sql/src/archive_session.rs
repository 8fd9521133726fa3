//! A session of DataFusion that reads archive files.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use clicktally_archive::ArchiveStore;
use clicktally_database::billing::ManifestFile;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::FairSpillPool;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::prelude::{DataFrame, ParquetReadOptions, SessionConfig, SessionContext, lit};
use url::Url;

const STORE_URL: &str = "archive://store";
/// Threads of one query: no answer has a deadline, and others share the machine.
const PARTITIONS: usize = 2;

/// Sorts and groups spill to disk beyond this memory.
pub(crate) fn archive_session(
    store: &ArchiveStore,
    memory_bytes_max: usize,
) -> Result<SessionContext, DataFusionError> {
    let config = SessionConfig::new().with_target_partitions(PARTITIONS);
    Ok(SessionContext::new_with_config_rt(config, archive_runtime(store, memory_bytes_max)?))
}

/// What sessions share: their memory, and the archive. They can read no other file.
fn archive_runtime(store: &ArchiveStore, memory_bytes_max: usize) -> Result<Arc<RuntimeEnv>, DataFusionError> {
    let runtime =
        RuntimeEnvBuilder::new().with_memory_pool(Arc::new(FairSpillPool::new(memory_bytes_max))).build_arc()?;
    runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
    runtime.register_object_store(&store_url(), store.checked_objects());
    Ok(runtime)
}

fn store_url() -> Url {
    Url::parse(STORE_URL).expect("a constant that is a URL")
}

fn url_of(store: &ArchiveStore, file: &ManifestFile) -> String {
    let mut url = store_url();
    url.path_segments_mut().expect("a URL with a host has a path").extend(store.path(&file.file).parts());
    url.into()
}

/// The rows of these files, with the generation of their log. `None`: there are no files.
///
/// # Errors
/// A file is absent, damaged, or not readable with this schema.
pub(crate) async fn archived_rows(
    session: &SessionContext,
    store: &ArchiveStore,
    files: &[&ManifestFile],
    schema: &SchemaRef,
) -> Result<Option<DataFrame>, DataFusionError> {
    let mut archived: Option<DataFrame> = None;
    for of_log in files.chunk_by(|a, b| a.log_generation == b.log_generation) {
        // Exactly the manifest's files, by name: an orphan beside them is never read.
        let paths: Vec<String> = of_log.iter().map(|file| url_of(store, file)).collect();
        let read = session.read_parquet(paths, ParquetReadOptions::default().schema(schema)).await?;
        // Offsets alone do not order the records of a topic that was deleted and made again.
        let read = read.with_column("log_generation", lit(of_log[0].log_generation))?;
        archived = Some(match archived {
            None => read,
            Some(earlier) => earlier.union(read)?,
        });
    }
    Ok(archived)
}
