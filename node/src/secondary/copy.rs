//! Keeps a secondary's node supplied with what capture needs from the primary.
//!
//! *Reads* `POST /v1/regions/sync`. *Writes* the folder `primary` of the node's data, and ads into replicated state.
//! *Promises*: a node that restarts during a cut still has its link keys and opt-outs. *On restart* it compares all ads
//! again, and continues after its newest opt-out.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use clicktally_api::access::signed_link::LinkKeys;
use clicktally_api::regions::region_sync::{AdCursor, CopiedRequest, SyncQuestion};
use clicktally_api::state::region_link::RegionLink;
use clicktally_api::state::region_link::fit::RegionFit;
use clicktally_privacy::Hidden;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::whole_file;
use serde::{Deserialize, Serialize};

use super::ads::copy_page;
use super::primary::PrimaryClient;
use crate::config::Config;

const PART: Part = Part::Job {
    name: "primary copy",
    consequence: "this region may lack new ads, link keys and opt-outs, or not fit the primary",
};
const INTERVAL: Duration = Duration::from_secs(2);
const STALLED_AFTER: Duration = Duration::from_secs(60);

/// The content of one file of the folder.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stored {
    LinkKeys(BTreeMap<String, String>),
    Requests(Vec<CopiedRequest>),
    /// Written once everything else is copied.
    Primary(RegionFit),
}

/// The job that copies. It fills `link` and `hidden`, which capture reads.
pub struct PrimaryCopy {
    primary: Arc<PrimaryClient>,
    link: Arc<RegionLink>,
    hidden: Hidden,
    groups: Arc<[Group]>,
    folder: PathBuf,
    /// `None`: the node has its own file of keys.
    link_keys: Option<BTreeMap<String, String>>,
    newest_request: i64,
    ads_after: BTreeMap<u16, AdCursor>,
    succeeded: tokio::time::Instant,
}

impl PrimaryCopy {
    /// Puts the stored copy into force.
    ///
    /// # Errors
    /// The stored copy cannot be used.
    pub fn open(
        config: &Config,
        primary: Arc<PrimaryClient>,
        link: Arc<RegionLink>,
        hidden: Hidden,
        groups: Arc<[Group]>,
    ) -> anyhow::Result<PrimaryCopy> {
        let mut copy = PrimaryCopy {
            primary,
            link,
            hidden,
            groups,
            folder: config.node.data_dir.join("primary"),
            link_keys: config.capture.link_keys.is_empty().then(BTreeMap::new),
            newest_request: 0,
            ads_after: BTreeMap::new(),
            succeeded: tokio::time::Instant::now(),
        };
        let loaded = copy.load();
        loaded.with_context(|| format!("cannot use {}: delete it, and it is copied again", copy.folder.display()))?;
        Ok(copy)
    }

    fn load(&mut self) -> anyhow::Result<()> {
        std::fs::create_dir_all(&self.folder)?;
        for entry in std::fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                self.apply(serde_json::from_slice(&std::fs::read(path)?)?)?;
            }
        }
        Ok(())
    }

    fn apply(&mut self, stored: Stored) -> anyhow::Result<()> {
        match stored {
            Stored::LinkKeys(_) if self.link_keys.is_none() => {}
            Stored::LinkKeys(secrets) => {
                self.link.links.replace(LinkKeys::new(&secrets)?);
                self.link_keys = Some(secrets);
            }
            Stored::Requests(requests) => {
                for request in requests {
                    let (key, hashes) = request.subjects()?;
                    // The numbers of `hidden` are those of this region's PostgreSQL.
                    self.hidden.add(0, request.kind(), key, &hashes);
                    self.newest_request = self.newest_request.max(request.number);
                }
            }
            Stored::Primary(fit) => self.link.copy.lock().primary = Some(fit),
        }
        Ok(())
    }

    fn keep(&mut self, name: &str, stored: Stored) -> Result<(), JobError> {
        let path = self.folder.join(format!("{name}.json"));
        let failed = |error: &dyn std::fmt::Display| JobError::halt(format!("cannot keep {}: {error}", path.display()));
        let content = serde_json::to_vec(&stored).map_err(|error| failed(&error))?;
        whole_file::replace(&path, &content, whole_file::PRIVATE).map_err(|error| failed(&error))?;
        self.apply(stored).map_err(|error| failed(&error))
    }

    /// Returns whether more may follow.
    async fn copy_requests(&mut self) -> Result<bool, JobError> {
        let question = SyncQuestion { requests_after: Some(self.newest_request), ..SyncQuestion::default() };
        let requests = self.primary.sync(&question).await?.requests;
        let Some(number) = requests.last().map(|last| last.number) else { return Ok(false) };
        self.keep(&format!("requests-{number}"), Stored::Requests(requests)).map(|()| true)
    }

    /// Returns whether more may follow.
    async fn copy_ads(&mut self) -> Result<bool, JobError> {
        let mut is_behind = false;
        for group in self.groups.iter() {
            let first = AdCursor { group: group.id().0, ..AdCursor::default() };
            is_behind |= copy_page(&self.primary, group, self.ads_after.entry(first.group).or_insert(first)).await?;
        }
        Ok(is_behind)
    }

    /// Returns the primary's settings, and whether more may follow.
    async fn copy(&mut self) -> Result<(RegionFit, bool), JobError> {
        let question = SyncQuestion { link_keys: self.link_keys.is_some(), ..SyncQuestion::default() };
        let answer = self.primary.sync(&question).await?;
        self.link.copy.lock().delivered = answer.delivered.get(&self.link.configured.name).copied();
        // One node of the primary that lacks the file must not break every link here.
        if !answer.link_keys.is_empty() && self.link_keys.as_ref().is_some_and(|known| *known != answer.link_keys) {
            self.keep("link-keys", Stored::LinkKeys(answer.link_keys))?;
        }
        // Ads come from Raft and requests from PostgreSQL, so the failure of one must not delay the other.
        let requests = self.copy_requests().await;
        let ads = if answer.primary.groups == self.link.configured.groups { self.copy_ads().await } else { Ok(false) };
        Ok((answer.primary, requests? | ads?))
    }
}

#[async_trait]
impl Job for PrimaryCopy {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let copied = self.copy().await;
        if copied.is_ok() {
            self.succeeded = tokio::time::Instant::now();
        }
        let is_stalled = self.succeeded.elapsed() > STALLED_AFTER;
        if std::mem::replace(&mut self.link.copy.lock().is_stalled, is_stalled) && !is_stalled {
            // The primary may have been restored meanwhile, with other revisions.
            self.ads_after.clear();
        }
        let (primary, is_behind) = copied?;
        if is_behind {
            return Ok(Progress::Behind);
        }
        let misfits = primary.misfits(&self.link.own());
        if self.link.copy.lock().primary.as_ref() != Some(&primary) {
            self.keep("primary", Stored::Primary(primary))?;
        }
        if misfits.is_empty() { Ok(Progress::Done) } else { Err(JobError::halt(misfits.join("; "))) }
    }
}
