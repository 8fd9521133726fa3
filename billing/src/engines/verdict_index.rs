//! Verdicts that SQL looks up click by click. A join would compete with the query's sorts for their memory.

use clicktally_archive::ArchiveError;
use clicktally_archive::spill::PageFile;
use clicktally_archive_file::{IdentityPart, RankedVerdict, Verdicts};
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::{ShardId, salt};
use clicktally_proto::verdict::TrafficClass;

/// The verdicts in force on the clicks of some shards.
#[derive(Debug)]
pub enum VerdictIndex {
    Held(Verdicts),
    OnDisk(VerdictPages),
}

/// A temporary file. Each part of the click ids is sorted, and all verdicts with one id are in one page.
#[derive(Debug)]
pub struct VerdictPages {
    /// The verdicts on disk, keyed by the index of their part and the click id.
    file: PageFile<(usize, u64)>,
    /// The parts, each with its salt.
    parts: Vec<(u16, IdentityPart)>,
}

impl Default for VerdictPages {
    fn default() -> VerdictPages {
        VerdictPages { file: PageFile::in_folder(std::env::temp_dir()), parts: Vec::new() }
    }
}

impl VerdictPages {
    /// Appends all verdicts on one part of the click ids with one salt.
    ///
    /// # Errors
    /// `TemporaryFile`.
    pub fn add(&mut self, part: (u16, IdentityPart), verdicts: Verdicts) -> Result<(), ArchiveError> {
        for page in RankedVerdict::pages(&verdicts.into_sorted()) {
            let mut bytes = Vec::new();
            page.iter().for_each(|verdict| verdict.put(&mut bytes));
            self.file.add((self.parts.len(), page[page.len() - 1].click_id), &bytes)?;
        }
        self.parts.push(part);
        Ok(())
    }

    fn of(&self, click_id: u64, campaign_id: CampaignId, shard: ShardId) -> Result<Option<TrafficClass>, ArchiveError> {
        let salt = salt(ClickId(click_id));
        let part = self.parts.iter().position(|(of_salt, part)| *of_salt == salt && part.holds(click_id));
        let Some(part) = part else { return Ok(None) };
        let bytes = self.file.page_of(&(part, click_id))?;
        let candidates = RankedVerdict::all_in(&bytes).filter(|verdict| verdict.click_id == click_id);
        Ok(RankedVerdict::in_force(candidates, campaign_id, shard).map(|verdict| verdict.traffic))
    }
}

impl VerdictIndex {
    /// The verdict in force on a click, if it has one.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn of(
        &self,
        click_id: u64,
        campaign_id: CampaignId,
        shard: ShardId,
    ) -> Result<Option<TrafficClass>, ArchiveError> {
        match self {
            VerdictIndex::Held(verdicts) => Ok(verdicts.of(click_id, campaign_id, shard)),
            VerdictIndex::OnDisk(pages) => pages.of(click_id, campaign_id, shard),
        }
    }
}
