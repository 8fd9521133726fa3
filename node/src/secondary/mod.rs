//! A secondary region's calls to the primary, and the primary's watch over the settings of its secondaries.

mod ads;
mod copy;
mod erasures;
mod misfits;
mod primary;

use std::collections::BTreeSet;
use std::sync::Arc;

use clicktally_api::access::signed_link::Links;
use clicktally_api::regions::region_sync::SyncQuestion;
use clicktally_api::state::region_link::RegionLink;
use clicktally_api::state::region_link::fit::{CaptureSettings, RegionFit, fingerprint};
use clicktally_database::Database;
use clicktally_privacy::Hidden;
use clicktally_stream::cluster::member::Member;

pub use self::copy::PrimaryCopy;
use self::erasures::PrimaryErasures;
use self::misfits::MisfitWatch;
pub use self::primary::PrimaryClient;
use crate::config::{Config, Role};
use crate::interface::LinkKeysWatch;

/// Starts the jobs that this node has for regions. A secondary's last copy is in force when this returns.
///
/// # Errors
/// A file of `[region]`, or the stored copy, cannot be used.
pub(crate) fn start(
    config: &Config,
    member: &Member,
    links: &Arc<Links>,
    hidden: &Hidden,
    database: &Database,
) -> anyhow::Result<Arc<RegionLink>> {
    let (mut link, groups) = (link_of(config, Arc::clone(links)), Arc::clone(member.groups()));
    if !config.region.is_secondary() {
        let link = Arc::new(link);
        if link.is_primary() {
            member.jobs().start(MisfitWatch { link: Arc::clone(&link), groups });
        }
        return Ok(link);
    }
    let primary = Arc::new(PrimaryClient::open(&config.region)?);
    link.primary = Some(Arc::<PrimaryClient>::clone(&primary));
    let link = Arc::new(link);
    member.jobs().start(PrimaryCopy::open(config, Arc::clone(&primary), Arc::clone(&link), hidden.clone(), groups)?);
    if config.has(Role::Archive) {
        let (database, archive) = (database.clone(), config.archive_location());
        member.jobs().start(PrimaryErasures { primary, database, archive, newest: 0 });
    }
    Ok(link)
}

/// Asks the primary, and returns why this configuration does not fit it. Empty outside a secondary.
///
/// # Errors
/// The primary does not answer, or refuses the key.
#[clicktally_proto::boxed]
pub async fn faults(config: &Config) -> anyhow::Result<Vec<String>> {
    if !config.region.is_secondary() {
        return Ok(Vec::new());
    }
    let question = SyncQuestion { requests_after: Some(i64::MAX), ..SyncQuestion::default() };
    let answer = PrimaryClient::open(&config.region)?.sync(&question).await;
    let primary = answer.map_err(|error| anyhow::anyhow!(error.reason))?.primary;
    let mut own = link_of(config, LinkKeysWatch::open(&config.capture.link_keys, 0)?.0).own();
    if config.capture.link_keys.is_empty() {
        own.settings.link_keys.clone_from(&primary.settings.link_keys);
    }
    Ok(primary.misfits(&own))
}

/// What this node knows of its region before it has reached the primary.
pub fn link_of(config: &Config, links: Arc<Links>) -> RegionLink {
    let sources: BTreeSet<&str> = config.sources.iter().map(|source| source.name.as_str()).collect();
    let are_named_by_keys = sources.is_empty() && !config.access.file.is_empty();
    let configured = RegionFit {
        name: config.region.name.clone(),
        number: config.region.number.into(),
        groups: config.cluster.groups.into(),
        secondaries: config.region.secondaries.clone(),
        settings: CaptureSettings {
            sources: fingerprint(&(sources, are_named_by_keys)),
            truncates_addresses: config.privacy.truncate_addresses,
            ..CaptureSettings::default()
        },
    };
    RegionLink { configured, links, ..RegionLink::default() }
}
