//! The findings of a day in a temporary file, because a wave of fraud has more of them than fit into memory.

use bytes::{Buf, BufMut};
use clicktally_archive::ArchiveError;
use clicktally_archive::spill::BlockFile;
use clicktally_fraud::judges::Judged;
use clicktally_fraud::reason::Reason;
use clicktally_proto::identity::ids::CampaignId;

use crate::ruling::Found;

/// A finding is about the clicks that its verdict would apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct FoundClick {
    pub(crate) click_id: u64,
    pub(crate) campaign_id: CampaignId,
    pub(crate) shard: u32,
}

#[derive(Default)]
pub(crate) struct FindingsFile {
    file: BlockFile<()>,
    pub(crate) findings: usize,
    /// They did not fit into memory.
    pub(crate) unjudged_clicks: u64,
}

impl FindingsFile {
    pub(crate) fn write(&mut self, judged: &Judged) -> Result<(), ArchiveError> {
        let mut block = Vec::new();
        for finding in &judged.findings {
            block.put_u64_le(finding.click_id);
            block.put_u64_le(finding.campaign_id);
            block.put_u32_le(finding.shard);
            block.put_u8(Reason::ALL.iter().take_while(|reason| **reason != finding.reason).count() as u8);
            block.put_u8(finding.is_candidate.into());
        }
        self.findings += judged.findings.len();
        self.unjudged_clicks += judged.dropped;
        if block.is_empty() { Ok(()) } else { self.file.add((), &block) }
    }

    pub(crate) fn read(&self, mut see: impl FnMut(FoundClick, Found)) -> Result<(), ArchiveError> {
        for block in self.file.read(()) {
            let block = block?;
            let mut rest = block.as_slice();
            while rest.has_remaining() {
                let click = FoundClick {
                    click_id: rest.get_u64_le(),
                    campaign_id: rest.get_u64_le(),
                    shard: rest.get_u32_le(),
                };
                see(click, Found { reason: Reason::ALL[usize::from(rest.get_u8())], is_candidate: rest.get_u8() != 0 });
            }
        }
        Ok(())
    }
}
