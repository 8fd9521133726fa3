//! Which rows and which of their fields are read.

use std::collections::HashSet;
use std::sync::Arc;

use arrow_array::types::UInt64Type;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_schema::ArrowError;
use arrow_select::filter::filter_record_batch;
use bytes::Bytes;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::identity::ids::CampaignId;
use foldhash::fast::FixedState;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowPredicateFn, ArrowReaderBuilder, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder, RowFilter,
};

use super::columns::{Binaries, Numbers, Texts};
use crate::file_error::FileError;

/// Number of rows per batch, chosen so that their columns stay in the CPU cache.
const ROWS_PER_BATCH: usize = 8_192;

pub type ClickIds = HashSet<u64, FixedState>;

#[derive(Clone)]
pub enum Filter {
    All,
    /// Copies of these clicks, or verdicts on them.
    Clicks(Arc<ClickIds>),
    /// The clicks of these ads.
    Ads(Arc<ClickIds>),
    Event(String),
    Campaign(CampaignId),
    /// Rows that name the subject or one of these clicks, and malformed records that mention the subject.
    Subject(Subject, Arc<ClickIds>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fields {
    All,
    /// Enough for [`super::Rows::times_and_ids`].
    Ids,
    /// The fields that decide whether a copy counts and is valid. They exclude the user, the address, and every
    /// dimension but the country.
    Counting,
    /// The fields that decide which verdict is in force. They exclude the reason and the judge.
    Ranking,
}

#[derive(Clone)]
pub struct Selection {
    pub filter: Filter,
    pub fields: Fields,
}

impl Selection {
    pub const ALL: Selection = Selection { filter: Filter::All, fields: Fields::All };

    pub fn is_all(&self) -> bool {
        matches!(self, Selection { filter: Filter::All, fields: Fields::All })
    }

    /// Makes a reader of a file decode the filter's columns first, and then only the selected rows.
    pub fn narrow<T>(&self, file: ArrowReaderBuilder<T>) -> ArrowReaderBuilder<T> {
        let mask = |names: &[&str]| ProjectionMask::columns(file.parquet_schema(), names.iter().copied());
        let (fields, keys) =
            (self.fields.columns().map_or_else(ProjectionMask::all, mask), mask(self.filter.columns()));
        let (file, filter) = (file.with_projection(fields).with_batch_size(ROWS_PER_BATCH), self.filter.clone());
        if matches!(filter, Filter::All) {
            return file;
        }
        let matches = move |rows: RecordBatch| filter.matches(&rows).map_err(|e| ArrowError::ExternalError(e.into()));
        file.with_row_filter(RowFilter::new(vec![Box::new(ArrowPredicateFn::new(keys, matches))]))
    }

    /// # Errors
    /// `Parquet`.
    pub fn of_file(&self, content: Bytes) -> Result<ParquetRecordBatchReader, FileError> {
        Ok(self.narrow(ParquetRecordBatchReaderBuilder::try_new(content)?).build()?)
    }

    /// # Errors
    /// `Columns`; `Mistyped`.
    pub fn of_batch(&self, rows: &RecordBatch) -> Result<RecordBatch, FileError> {
        Ok(filter_record_batch(rows, &self.filter.matches(rows)?)?)
    }
}

impl Fields {
    fn columns(self) -> Option<&'static [&'static str]> {
        const COUNTING: [&str; 17] = [
            "log_offset",
            "position",
            "arrival_ms",
            "home_shard",
            "click_id",
            "campaign_id",
            "ad_id",
            "event_time_ms",
            "ingest_time_ms",
            "event_id",
            "source",
            "user_agent",
            "evidence",
            "ad_text",
            "campaign_text",
            "attributes",
            "country",
        ];
        const RANKING: [&str; 7] =
            ["click_id", "event_time_ms", "traffic", "tier", "decided_at_ms", "click_campaign_id", "click_shard"];
        match self {
            Fields::All => None,
            Fields::Ids => Some(&["click_id", "event_time_ms"]),
            Fields::Counting => Some(&COUNTING),
            Fields::Ranking => Some(&RANKING),
        }
    }
}

impl Filter {
    fn columns(&self) -> &'static [&'static str] {
        match self {
            Filter::All => &[],
            Filter::Clicks(_) => &["click_id"],
            Filter::Ads(_) => &["ad_id"],
            Filter::Event(_) => &["event_id"],
            Filter::Campaign(_) => &["campaign_id"],
            Filter::Subject(..) => &["click_id", "source", "user_id", "ip_address", "raw"],
        }
    }

    fn matches(&self, rows: &RecordBatch) -> Result<BooleanArray, FileError> {
        let each = |is_match: &dyn Fn(usize) -> bool| Vec::from_iter((0..rows.num_rows()).map(is_match)).into();
        let numbers = |name| Numbers::<UInt64Type>::required(rows, name);
        Ok(match self {
            Filter::All => each(&|_| true),
            Filter::Clicks(wanted) | Filter::Ads(wanted) => {
                let ids = numbers(self.columns()[0])?;
                each(&|row| ids.get(row).is_some_and(|id| wanted.contains(&id)))
            }
            Filter::Event(wanted) => {
                let events = Texts::required(rows, "event_id")?;
                each(&|row| events.at(row) == wanted)
            }
            Filter::Campaign(wanted) => {
                let campaigns = numbers("campaign_id")?;
                each(&|row| campaigns.get(row) == Some(*wanted))
            }
            Filter::Subject(subject, clicks) => {
                let (users, addresses) = (Texts::required(rows, "user_id")?, Texts::of(rows, "ip_address")?);
                let (ids, raw) = (numbers("click_id")?, Binaries::of(rows, "raw")?);
                let sources = Texts::of(rows, "source")?;
                let mentioned = Subjects::of(std::slice::from_ref(subject));
                each(&|row| {
                    subject.matches(sources.at(row), users.at(row), addresses.at(row))
                        || ids.get(row).is_some_and(|id| clicks.contains(&id))
                        || raw.get(row).is_some_and(|record| mentioned.is_in_bytes(record))
                })
            }
        })
    }
}
