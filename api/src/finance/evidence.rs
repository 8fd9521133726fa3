//! What an invoice says of the records and the proofs behind it.

use clicktally_forms::{Evidence, LogRange};
use serde::Serialize;
use utoipa::ToSchema;

use crate::text_forms::exact_number::ExactNumber;

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceEvidence {
    /// The edition of the rules by which clicks were billed.
    pub methodology: String,
    /// The root of the signed Merkle tree of all billing records, in hexadecimal. Null if a day was not proven when the
    /// invoice was issued.
    pub merkle_root: Option<String>,
    /// The signed note that has this root (C2SP tlog-checkpoint).
    pub checkpoint: Option<String>,
    /// The records that the clicks were counted from, those of other advertisers included.
    pub log: Vec<InvoiceOffsets>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceOffsets {
    /// `raw_clicks`, `verdicts`, or `imports` and `nightly_verdicts` for records that were never in the log.
    pub topic: String,
    /// How many times the topic had been recreated.
    pub generation: u32,
    pub partition: u32,
    pub first_offset: ExactNumber,
    /// Inclusive.
    pub last_offset: ExactNumber,
}

impl From<Evidence> for InvoiceEvidence {
    fn from(Evidence { merkle_root, checkpoint, methodology, log }: Evidence) -> InvoiceEvidence {
        let offsets = |LogRange { topic, generation, partition, first_offset, last_offset }| InvoiceOffsets {
            topic,
            generation,
            partition,
            first_offset: first_offset.into(),
            last_offset: last_offset.into(),
        };
        InvoiceEvidence { methodology, merkle_root, checkpoint, log: log.into_iter().map(offsets).collect() }
    }
}
