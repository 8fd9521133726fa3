//! The typed rows of a file, or of records that are not in a file yet.

mod click;
mod columns;
mod selection;
mod text_fields;
mod verdict;

use arrow_array::RecordBatch;
use arrow_array::types::{UInt32Type, UInt64Type};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

pub use self::click::ArchivedClick;
use self::click::ClickColumns;
use self::columns::Numbers;
pub use self::selection::{ClickIds, Fields, Filter, Selection};
pub use self::text_fields::{TextFields, each_text_row};
pub use self::verdict::ArchivedVerdict;
use self::verdict::VerdictColumns;
use crate::file_error::FileError;

/// Where a record is. It sorts in the order of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub partition: ShardId,
    /// The generation of the topic.
    pub generation: u32,
    pub offset: u64,
    /// The index of the click within its Kafka record.
    pub position: u32,
}

/// A click, a verdict or a conversion, with its place in the log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Logged<T> {
    pub place: Place,
    pub arrival_ms: UnixMillis,
    pub value: T,
}

impl<T> Logged<T> {
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Logged<U> {
        Logged { place: self.place, arrival_ms: self.arrival_ms, value: change(self.value) }
    }
}

/// Where some rows come from.
#[derive(Debug, Clone, Default)]
pub struct Origin {
    pub partition: ShardId,
    pub generation: u32,
    /// The file that holds the rows. `None` if they are not archived yet.
    pub file: Option<String>,
}

/// A batch of rows of one partition, in the order of the log. A field that was not read, or that the file of an earlier
/// release lacks, is empty or 0.
///
/// Every accessor fails with `Mistyped` if the rows are of another stream.
#[derive(Debug, Clone)]
pub struct Rows {
    pub origin: Origin,
    /// The number of rows read before this batch. Verdicts get their sequence numbers from it.
    pub rows_before: u64,
    pub(crate) batch: RecordBatch,
}

impl Rows {
    pub fn new(origin: Origin, batch: RecordBatch) -> Rows {
        Rows { origin, rows_before: 0, batch }
    }

    pub fn count(&self) -> usize {
        self.batch.num_rows()
    }

    /// Every copy of a click, and the bytes of each malformed record.
    pub fn records(&self) -> Result<impl Iterator<Item = Logged<Result<ArchivedClick<'_>, &[u8]>>>, FileError> {
        let columns = ClickColumns::of(&self.batch)?;
        self.logged(move |row| Some(columns.at(row)))
    }

    /// Every copy of a click.
    pub fn clicks(&self) -> Result<impl Iterator<Item = Logged<ArchivedClick<'_>>>, FileError> {
        let columns = ClickColumns::of(&self.batch)?;
        self.logged(move |row| columns.at(row).ok())
    }

    /// Every verdict whose class and tier this build knows, observed marks too.
    pub fn verdicts(&self) -> Result<impl Iterator<Item = Logged<ArchivedVerdict<'_>>>, FileError> {
        let columns = VerdictColumns::of(&self.batch)?;
        self.logged(move |row| columns.at(row, self.rows_before + row as u64))
    }

    /// The event time and the id of every copy of a click.
    pub fn times_and_ids(&self) -> Result<impl Iterator<Item = (UnixMillis, u64)>, FileError> {
        let ids = Numbers::<UInt64Type>::required(&self.batch, "click_id")?;
        let times = Numbers::<UInt64Type>::required(&self.batch, "event_time_ms")?;
        Ok((0..self.count()).filter_map(move |row| times.get(row).zip(ids.get(row))))
    }

    pub(crate) fn logged<T>(
        &self,
        value_at: impl Fn(usize) -> Option<T>,
    ) -> Result<impl Iterator<Item = Logged<T>>, FileError> {
        let Origin { partition, generation, .. } = self.origin;
        let offsets = Numbers::<UInt64Type>::of(&self.batch, "log_offset")?;
        let positions = Numbers::<UInt32Type>::of(&self.batch, "position")?;
        let arrivals = Numbers::<UInt64Type>::of(&self.batch, "arrival_ms")?;
        Ok((0..self.count()).filter_map(move |row| {
            let place = Place { partition, generation, offset: offsets.at(row), position: positions.at(row) };
            Some(Logged { place, arrival_ms: arrivals.at(row), value: value_at(row)? })
        }))
    }
}
