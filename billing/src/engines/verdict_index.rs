//! Verdicts that SQL looks up click by click. A join would compete with the query's sorts for their memory.

use clicktally_archive::ArchiveError;
use clicktally_archive::spill::PageFile;
use clicktally_archive_file::{IdentityPart, RankedVerdict, Verdicts};
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::{ShardId, salt};
use clicktally_proto::verdict::TrafficClass;

/// A look-up reads about so many verdicts from the disk. Memory holds 32 bytes for them.
const VERDICTS_PER_PAGE: usize = 64;

/// The verdicts in force on the clicks of some shards.
#[derive(Debug)]
pub enum VerdictIndex {
    Held(Verdicts),
    OnDisk(VerdictPages),
}

/// A temporary file. Each part of the click ids is sorted, and all verdicts with one id are in one page.
#[derive(Debug)]
pub struct VerdictPages {
    /// By the place of a part, and the click id.
    file: PageFile<(usize, u64)>,
    /// Each with its salt.
    parts: Vec<(u16, IdentityPart)>,
}

impl VerdictPages {
    pub(super) fn new() -> VerdictPages {
        VerdictPages { file: PageFile::in_folder(std::env::temp_dir()), parts: Vec::new() }
    }

    pub(super) fn add(&mut self, part: (u16, IdentityPart), verdicts: Verdicts) -> Result<(), ArchiveError> {
        let (sorted, mut bytes) = (verdicts.into_sorted(), Vec::new());
        let mut ids = sorted.chunk_by(|one, next| one.click_id == next.click_id).peekable();
        while let Some(alike) = ids.next() {
            alike.iter().for_each(|verdict| verdict.put(&mut bytes));
            if bytes.len() >= VERDICTS_PER_PAGE * RankedVerdict::BYTES || ids.peek().is_none() {
                self.file.add((self.parts.len(), alike[0].click_id), &bytes)?;
                bytes.clear();
            }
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

#[cfg(test)]
mod tests {
    use clicktally_proto::verdict::{Verdict, VerdictTier};

    use super::*;

    #[test]
    fn pages_answer_as_the_table_that_they_were_made_of() {
        // Foreign ids with the salt 0. Three verdicts on each, so that an id would straddle the end of a page.
        let id = |number: u64| (1 << 63) | (number << 4);
        let mut verdicts = Verdicts::default();
        for number in (2..400).step_by(2) {
            for (campaign_id, traffic) in (1..).zip(TrafficClass::ALL) {
                let (traffic, tier) = (traffic.into(), VerdictTier::Scoring.into());
                let verdict = Verdict { click_id: id(number), campaign_id, traffic, tier, ..Verdict::default() };
                verdicts.note(RankedVerdict::of(&verdict, number + campaign_id));
            }
        }
        let mut pages = VerdictPages::new();
        pages.add((0, IdentityPart::default()), verdicts.clone()).unwrap();
        assert!(pages.file.page_of(&(0, 0)).unwrap().len() * 5 < verdicts.len() * RankedVerdict::BYTES);
        for (id, campaign_id) in (0..402).flat_map(|number| (1..=4).map(move |campaign| (id(number), campaign))) {
            assert_eq!(pages.of(id, campaign_id, ShardId(0)).unwrap(), verdicts.of(id, campaign_id, ShardId(0)));
        }
    }
}
