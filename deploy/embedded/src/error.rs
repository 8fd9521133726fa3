//! The errors of starting and stopping a service. Each message tells an operator what to do.

use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

#[derive(Debug, Error)]
pub enum EmbeddedError {
    #[error("'{program}' was not found; {remedy}")]
    Missing { program: String, remedy: &'static str },

    #[error("cannot {action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: std::io::Error },

    #[error("cannot start '{program}': {source}")]
    Spawn { program: String, source: std::io::Error },

    #[error(
        "cannot fetch Apache Kafka from Maven Central; check the network and the proxy settings of mvn. Output of mvn:\n{output}"
    )]
    Fetch { output: String },

    #[error(
        "Maven has delivered other jars of Apache Kafka than this release pins, so none is run: {difference}; delete Maven's copies in ~/.m2/repository, check the mirrors and proxies in ~/.m2/settings.xml, and start again"
    )]
    OtherJar { difference: String },

    #[error("{service} failed: {what}; see its log {log}. The last lines:\n{tail}")]
    Failed { service: &'static str, what: String, log: PathBuf, tail: String },

    #[error("{service} was not ready after {waited:?}; see its log {log}. The last lines:\n{tail}")]
    NotReady { service: &'static str, waited: Duration, log: PathBuf, tail: String },

    #[error(
        "{directory} was created by PostgreSQL {found}, but PostgreSQL {installed} is installed; install postgresql-{found}. To move to the newer version afterwards, see \"Upgrade PostgreSQL\" in docs/operating/one-machine.md"
    )]
    Version { directory: PathBuf, found: String, installed: String },

    #[error(
        "{directory}/PG_VERSION {fault}, so PostgreSQL cannot open its data; let this user read the folder, and copy base/1/PG_VERSION in it over that file. If the data is lost, restore a backup"
    )]
    VersionFile { directory: PathBuf, fault: String },

    #[error("{0} is not running")]
    NotRunning(&'static str),
}

impl EmbeddedError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(std::io::Error) -> EmbeddedError {
        let path = path.into();
        move |source| EmbeddedError::Io { action, path, source }
    }
}
