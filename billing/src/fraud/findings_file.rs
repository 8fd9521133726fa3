//! The findings of a day in a temporary file, because a wave of fraud has more of them than fit into memory.

use clicktally_fraud::judges::Judged;
use clicktally_fraud::reason::Reason;

use super::ruling::Found;
use crate::block_file::BlockFile;
use crate::error::BillingError;

#[derive(Default)]
pub(super) struct FindingsFile {
    file: BlockFile<()>,
    pub(super) findings: usize,
    /// They did not fit into memory.
    pub(super) unjudged_clicks: u64,
}

impl FindingsFile {
    pub(super) fn write(&mut self, judged: &Judged) -> Result<(), BillingError> {
        let mut block = Vec::new();
        for finding in &judged.findings {
            let reason = Reason::ALL.iter().take_while(|reason| **reason != finding.reason).count() as u8;
            block.extend([reason, finding.is_candidate.into()]);
            block.extend(finding.shard.to_le_bytes());
            block.extend(finding.click_id.to_le_bytes());
        }
        self.findings += judged.findings.len();
        self.unjudged_clicks += judged.dropped;
        if block.is_empty() { Ok(()) } else { self.file.add((), &block) }
    }

    /// Shows each finding with the shard and the id of its click.
    pub(super) fn read(&mut self, mut see: impl FnMut(u32, u64, Found)) -> Result<(), BillingError> {
        for block in self.file.read(()) {
            for &[reason, is_candidate, a, b, c, d, click_id @ ..] in block?.as_chunks::<14>().0 {
                let found = Found { reason: Reason::ALL[usize::from(reason)], is_candidate: is_candidate != 0 };
                see(u32::from_le_bytes([a, b, c, d]), u64::from_le_bytes(click_id), found);
            }
        }
        Ok(())
    }
}
