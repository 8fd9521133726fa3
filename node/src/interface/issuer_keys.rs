//! Key sets that issuers publish at a URL. The node keeps a copy of each, and the gate follows the copies.
//!
//! So a node starts while an issuer is away, a slow issuer delays no revocation, and no request causes a fetch.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use async_trait::async_trait;
use clicktally_api::access::access_file::{AccessFile, AccessRules, IssuerRecord};
use clicktally_listener::{LOOK, text_of};
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::whole_file;
use sha2::{Digest, Sha256};

use crate::config::is_protected;

const FETCH_DEADLINE: Duration = Duration::from_secs(4);
const KEY_SET_BYTES_MAX: usize = 1024 * 1024;

/// Where a node finds who may call.
#[derive(Debug, Clone)]
pub struct AccessPaths {
    pub file: PathBuf,
    /// The folder for the copies of key sets.
    pub copies: PathBuf,
}

impl AccessPaths {
    pub(super) fn read(&self) -> anyhow::Result<AccessFile> {
        toml::from_str(&text_of(&self.file)?).with_context(|| self.file.display().to_string())
    }

    /// The file that has the issuer's keys.
    pub(super) fn key_set(&self, issuer: &IssuerRecord) -> anyhow::Result<PathBuf> {
        match (issuer.keys_file.as_str(), issuer.keys_url.as_str()) {
            // A key that is replaced on its way would sign any token.
            ("", url) if is_protected(url) => {
                Ok(self.copies.join(format!("issuer-{}.json", hex::encode(&Sha256::digest(url)[..16]))))
            }
            (file, "") if !file.is_empty() => Ok(whole_file::folder_of(&self.file).join(file)),
            _ => bail!("issuer {} needs either keys_file, or a keys_url with https://", issuer.issuer),
        }
    }
}

pub struct IssuerKeys {
    paths: AccessPaths,
    client: reqwest::Client,
    clock: Arc<dyn Clock>,
    /// By URL: when it was asked last, and why that failed.
    fetched: BTreeMap<String, (Duration, Option<String>)>,
}

impl IssuerKeys {
    /// Fetches each set once. One that cannot be fetched halts the part, and its earlier copy counts, if there is one.
    ///
    /// # Errors
    /// This machine cannot make an HTTP client.
    #[clicktally_proto::boxed]
    pub async fn open(paths: AccessPaths, clock: Arc<dyn Clock>, halts: &Halts) -> anyhow::Result<IssuerKeys> {
        let mut keys = IssuerKeys::new(paths, clock)?;
        if let Err(error) = keys.run().await {
            halts.halted(Part::IssuerKeys, &error.reason);
        }
        Ok(keys)
    }

    /// Fetches each set once, and returns why some cannot be fetched.
    ///
    /// # Errors
    /// As [`IssuerKeys::open`].
    #[clicktally_proto::boxed]
    pub async fn faults(paths: AccessPaths, clock: Arc<dyn Clock>) -> anyhow::Result<Vec<String>> {
        let mut keys = IssuerKeys::new(paths, clock)?;
        keys.fetch_due().await;
        Ok(keys.fetched.into_values().filter_map(|(_, failure)| failure).collect())
    }

    fn new(paths: AccessPaths, clock: Arc<dyn Clock>) -> anyhow::Result<IssuerKeys> {
        let client = reqwest::Client::builder().timeout(FETCH_DEADLINE).redirect(reqwest::redirect::Policy::none());
        Ok(IssuerKeys { paths, client: client.build()?, clock, fetched: BTreeMap::new() })
    }

    async fn fetch_due(&mut self) {
        // The watch of the access file tells what is wrong with it.
        let Ok(AccessFile { mut issuers, .. }) = self.paths.read() else { return };
        issuers.retain(|issuer| !issuer.keys_url.is_empty());
        self.fetched.retain(|url, _| issuers.iter().any(|issuer| issuer.keys_url == *url));
        for issuer in issuers {
            let (now, refresh) = (self.clock.monotonic(), Duration::from_secs(issuer.keys_refresh_s.into()));
            if self.fetched.get(&issuer.keys_url).is_none_or(|(last, _)| now >= *last + refresh) {
                let failure = self.fetch(&issuer).await.err().map(|error| format!("{}: {error:#}", issuer.keys_url));
                self.fetched.insert(issuer.keys_url, (now, failure));
            }
        }
    }

    async fn fetch(&self, issuer: &IssuerRecord) -> anyhow::Result<()> {
        let copy = self.paths.key_set(issuer)?;
        let mut answer = self.client.get(&issuer.keys_url).send().await?;
        ensure!(answer.status().is_success(), "it answers {}: check keys_url", answer.status());
        let mut key_set = Vec::new();
        while let Some(chunk) = answer.chunk().await? {
            key_set.extend(chunk);
            ensure!(key_set.len() <= KEY_SET_BYTES_MAX, "its answer is too long for a key set: check keys_url");
        }
        keep_if_usable(issuer, &String::from_utf8(key_set)?, &copy)
    }
}

#[async_trait]
impl Job for IssuerKeys {
    fn plan(&self) -> Plan {
        Plan::every(LOOK, Part::IssuerKeys).delayed()
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        self.fetch_due().await;
        let failure = self.fetched.values().find_map(|(_, failure)| failure.as_ref());
        failure.map_or(Ok(Progress::Done), |failure| Err(JobError::halt(failure)))
    }
}

fn keep_if_usable(issuer: &IssuerRecord, key_set: &str, copy: &Path) -> anyhow::Result<()> {
    AccessRules::new(&AccessFile { keys: Vec::new(), issuers: vec![issuer.clone()] }, |_| Some(key_set.to_owned()))?;
    if text_of(copy).is_ok_and(|kept| kept == key_set) {
        return Ok(());
    }
    let written = whole_file::replace(copy, key_set.as_bytes(), whole_file::PRIVATE);
    written.with_context(|| format!("cannot write {}", copy.display()))
}
