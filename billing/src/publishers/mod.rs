//! Files the clicks, billed amounts and impressions of a day by publisher.
//!
//! Reads: the batch's sums by publisher for the newest final run, its documents and cuts, and the batches of impressions
//! that are not filed yet. Writes: files, in tasks, and then their list. Promises: the amounts of a campaign sum to its final
//! documents, and so do those of all campaigns. Each batch is filed once. On restart: the day is still due.
//!
//! In data-path order.

mod stages;

mod run;

use clicktally_archive::work::Stage;

pub use clicktally_database::reports::publishers::Recount;
pub use run::file_publishers;
pub(crate) use run::file_publishers_in;

pub(crate) const STAGES: [Stage; 4] = [
    Stage::of::<stages::ReadBatches>(),
    Stage::of::<stages::FindPaid>(),
    Stage::of::<stages::Allocate>(),
    Stage::of::<stages::Total>(),
];
