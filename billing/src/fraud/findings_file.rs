//! The findings of a day in a temporary file, because a wave of fraud has more of them than fit into memory.

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek, Write};

use clicktally_fraud::finding::Finding;
use clicktally_fraud::reason::Reason;

use super::ruling::Found;
use crate::error::BillingError;

/// The file has no name, so it ends with the process. A finding takes ten bytes.
pub(super) struct FindingsFile {
    file: File,
    pub(super) findings: usize,
}

impl FindingsFile {
    pub(super) fn create() -> Result<FindingsFile, BillingError> {
        Ok(FindingsFile { file: tempfile::tempfile().map_err(failed)?, findings: 0 })
    }

    /// All writes come before the first read.
    pub(super) fn write(&mut self, findings: &[Finding]) -> Result<(), BillingError> {
        let mut writer = BufWriter::new(&self.file);
        for finding in findings {
            let reason = Reason::ALL.iter().take_while(|reason| **reason != finding.reason).count() as u8;
            writer.write_all(&[reason, finding.is_candidate.into()]).map_err(failed)?;
            writer.write_all(&finding.click_id.to_le_bytes()).map_err(failed)?;
        }
        self.findings += findings.len();
        writer.flush().map_err(failed)
    }

    /// Shows each finding with the id of its click.
    pub(super) fn read(&mut self, mut see: impl FnMut(u64, Found)) -> Result<(), BillingError> {
        self.file.rewind().map_err(failed)?;
        let (mut reader, mut bytes) = (BufReader::new(&self.file), [0; 10]);
        for _ in 0..self.findings {
            reader.read_exact(&mut bytes).map_err(failed)?;
            let [reason, is_candidate, click_id @ ..] = bytes;
            let found = Found { reason: Reason::ALL[usize::from(reason)], is_candidate: is_candidate != 0 };
            see(u64::from_le_bytes(click_id), found);
        }
        Ok(())
    }
}

fn failed(error: std::io::Error) -> BillingError {
    let folder = std::env::temp_dir();
    BillingError::Limit(format!("the review needs a file in {}: {error}; free space or set TMPDIR", folder.display()))
}
