//! Rewrites a file without the personal fields of some people, or of all.
//!
//! The successor has the same columns and rows. An erased `user_id` or `ip_address` is null, which distinguishes it
//! from a value that was never sent. The parts of other fields that billing needs are kept: see
//! [`clicktally_privacy::strip`].

use clicktally_privacy::SubjectKey;
use clicktally_privacy::names::{each_name_in_bytes, each_name_in_text};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::builder::{BinaryBuilder, StringBuilder};
use arrow_array::cast::AsArray;
use arrow_array::types::UInt32Type;
use arrow_array::{Array, ArrayRef, BinaryArray, RecordBatch, RecordBatchReader, StringArray, UInt32Array};
use bytes::Bytes;
use clicktally_privacy::matched::Tally;
use clicktally_privacy::strip::{kept_attributes, kept_evidence, kept_token};
use clicktally_privacy::{SubjectHash, Subjects};
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::signed_price::SignedPrice;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::arrow::{ArrowWriter, ProjectionMask};

use crate::encode::{ROWS_PER_BATCH, writer_properties};
use crate::file_error::FileError;
use crate::merge::rows_of;
use crate::seal::sealed;

/// The replacement for an erased free text.
pub const ERASED: &str = "erased";
/// The columns that identify a person. The last two occur only in verdicts.
const NAMING: [&str; 5] = ["user_id", "ip_address", "raw", "reason", "judge"];
/// The other columns that a rewrite may change.
const FOLLOWING: [&str; 5] = ["user_agent", "attributes", "impression_token", "evidence", "malformed"];

/// Whose personal fields are erased.
#[derive(Debug, Clone)]
pub enum Whose {
    Subjects(Arc<Subjects>),
    /// Erase every person. Verdicts keep their judges, and the reasons that are known codes instead of free text.
    Everyone {
        is_code: fn(&str) -> bool,
    },
}

impl Whose {
    /// Whether this text of a verdict is erased.
    fn erases(&self, column: &str, text: &str) -> bool {
        match self {
            _ if text.is_empty() || text == ERASED => false,
            Whose::Subjects(subjects) => !found_in_verdict(subjects, column, text).is_empty(),
            Whose::Everyone { is_code } => column == "reason" && !is_code(text),
        }
    }
}

/// The subjects that the `reason` or the `judge` of a verdict names.
pub fn found_in_verdict(subjects: &Subjects, column: &str, text: &str) -> Vec<SubjectHash> {
    match column {
        _ if text.is_empty() || text == ERASED => Vec::new(),
        "reason" => subjects.found_in_text(text),
        _ => subjects.found_in_bytes(text.as_bytes()),
    }
}

#[derive(Debug)]
pub struct ErasedFile {
    pub content: Bytes,
    /// Rows of clicks that were erased.
    pub clicks: u64,
}

/// Counts the records that [`erase`] would change, file by file.
#[derive(Debug, Default)]
pub struct SubjectCount {
    /// The number of rows read, in files of any kind.
    pub rows: u64,
    /// Rows read in files of clicks. `matched` and `by_subject` also count only such rows.
    pub read: u64,
    pub matched: u64,
    pub by_subject: BTreeMap<SubjectHash, u64>,
    /// The matching rows in files of any kind.
    pub tally: Tally,
}

impl SubjectCount {
    /// # Errors
    /// `Parquet`; `Columns`; `Mistyped`.
    pub fn add_file(&mut self, content: &Bytes, subjects: &Subjects) -> Result<(), FileError> {
        for rows in naming_columns(content)? {
            let rows = rows?;
            let names = Names::of(&rows)?;
            self.rows += rows.num_rows() as u64;
            self.read += names.addresses.map_or(0, |addresses| addresses.len() as u64);
            for row in 0..rows.num_rows() {
                let mut found = names.found(row, subjects);
                if !found.is_empty() && names.addresses.is_some() && names.raw_at(row).is_none() {
                    self.matched += 1;
                    found.iter().for_each(|subject| *self.by_subject.entry(*subject).or_default() += 1);
                }
                // For a subject that is limited to a source, do not count a record without a source. Such a match does
                // not show that the source is spelt correctly.
                found.retain(|subject| !text_at(names.sources, row).is_empty() || !subject.is_limited());
                self.tally.add(found);
            }
        }
        Ok(())
    }
}

/// The marks of all subjects that [`erase`] could find in the file, in order, and each once.
///
/// # Errors
/// `Parquet`; `Columns`; `Mistyped`.
pub fn marks_of(content: &Bytes, key: SubjectKey) -> Result<Vec<u64>, FileError> {
    let mut marks = Vec::new();
    for rows in naming_columns(content)? {
        let rows = rows?;
        let names = Names::of(&rows)?;
        let mut add = |user_id: &[u8], address: &[u8]| key.add_marks(user_id, address, &mut marks);
        let distinct = |texts| BTreeSet::from_iter((0..rows.num_rows()).map(|row| text_at(texts, row)));
        distinct(names.reasons).into_iter().for_each(|reason| each_name_in_text(reason, &mut add));
        distinct(names.judges).into_iter().for_each(|judge| each_name_in_bytes(judge.as_bytes(), &mut add));
        for row in 0..rows.num_rows() {
            add(text_at(names.users, row).as_bytes(), text_at(names.addresses, row).as_bytes());
            names.raw_at(row).into_iter().for_each(|raw| each_name_in_bytes(raw, &mut add));
        }
    }
    marks.sort_unstable();
    marks.dedup();
    Ok(marks)
}

/// The columns that identify a person. Each kind of file has some of them.
struct Names<'a> {
    sources: Option<&'a StringArray>,
    users: Option<&'a StringArray>,
    addresses: Option<&'a StringArray>,
    raw: Option<&'a BinaryArray>,
    reasons: Option<&'a StringArray>,
    judges: Option<&'a StringArray>,
}

impl<'a> Names<'a> {
    fn of(rows: &'a RecordBatch) -> Result<Names<'a>, FileError> {
        Ok(Names {
            sources: texts(rows, "source")?,
            users: texts(rows, "user_id")?,
            addresses: texts(rows, "ip_address")?,
            raw: binaries(rows, "raw")?,
            reasons: texts(rows, "reason")?,
            judges: texts(rows, "judge")?,
        })
    }

    fn raw_at(&self, row: usize) -> Option<&'a [u8]> {
        self.raw.filter(|raw| raw.is_valid(row)).map(|raw| raw.value(row))
    }

    fn found(&self, row: usize, subjects: &Subjects) -> Vec<SubjectHash> {
        let (user_id, address) = (text_at(self.users, row), text_at(self.addresses, row));
        let mut found = self.raw_at(row).map(|raw| subjects.found_in_bytes(raw)).unwrap_or_default();
        found.extend(subjects.found(text_at(self.sources, row), user_id.as_bytes(), address.as_bytes()));
        found.extend(found_in_verdict(subjects, "reason", text_at(self.reasons, row)));
        found.extend(found_in_verdict(subjects, "judge", text_at(self.judges, row)));
        found
    }
}

/// Rewrites a file without the personal fields of `whose`. Returns `None` if there is nothing to erase, which takes
/// decoding only a few columns. The result is read back and compared with the original, because the original is deleted
/// afterwards.
///
/// # Errors
/// `Parquet`; `Columns`; `Mistyped`; `RewriteDiffers`.
pub fn erase(content: &Bytes, whose: &Whose) -> Result<Option<ErasedFile>, FileError> {
    let mut chosen = Vec::new();
    for rows in naming_columns(content)? {
        chosen.extend(choose(&rows?, whose)?);
    }
    if !chosen.contains(&true) {
        return Ok(None);
    }
    let reader = rows_of(content)?;
    let mut writer = ArrowWriter::try_new(Vec::new(), reader.schema(), Some(writer_properties()?))?;
    let (mut rest, mut clicks) = (&chosen[..], 0);
    for rows in reader {
        let rows = rows?;
        let (chosen, later) = rest.split_at_checked(rows.num_rows()).ok_or(FileError::RewriteDiffers)?;
        rest = later;
        if let Some(events) = rows.column_by_name("event_id") {
            clicks += (0..rows.num_rows()).filter(|row| chosen[*row] && events.is_valid(*row)).count() as u64;
        }
        let fields = rows.schema_ref().fields().iter().zip(rows.columns());
        let columns = fields.map(|(field, column)| {
            Ok(erased_column(&rows, field.name(), chosen, whose)?.unwrap_or_else(|| Arc::clone(column)))
        });
        writer.write(&RecordBatch::try_new(rows.schema(), columns.collect::<Result<_, FileError>>()?)?)?;
    }
    let erased = Bytes::from(sealed(writer.into_inner()?));
    require_same_bill(content, &erased)?;
    Ok(Some(ErasedFile { content: erased, clicks }))
}

fn naming_columns(content: &Bytes) -> Result<impl RecordBatchReader + use<>, FileError> {
    let file = ParquetRecordBatchReaderBuilder::try_new(content.clone())?;
    let columns = ProjectionMask::columns(file.parquet_schema(), NAMING.into_iter().chain(["source"]));
    Ok(file.with_projection(columns).with_batch_size(ROWS_PER_BATCH).build()?)
}

/// For each row, whether it is erased.
fn choose(rows: &RecordBatch, whose: &Whose) -> Result<Vec<bool>, FileError> {
    let names = Names::of(rows)?;
    let is_chosen = |row: usize| match whose {
        Whose::Subjects(subjects) => !names.found(row, subjects).is_empty(),
        Whose::Everyone { .. } => {
            names.users.is_some() || names.raw_at(row).is_some() || whose.erases("reason", text_at(names.reasons, row))
        }
    };
    Ok((0..rows.num_rows()).map(is_chosen).collect())
}

/// The column's values after the erasure, or `None` if the column is unchanged.
fn erased_column(
    rows: &RecordBatch,
    name: &str,
    chosen: &[bool],
    whose: &Whose,
) -> Result<Option<ArrayRef>, FileError> {
    let Some(name) = NAMING.into_iter().chain(FOLLOWING).find(|known| *known == name) else { return Ok(None) };
    let in_texts = |erased: &dyn Fn(&str) -> Option<String>| -> Result<ArrayRef, FileError> {
        let mut column = StringBuilder::new();
        for (text, is_chosen) in texts(rows, name)?.ok_or(FileError::Mistyped(name))?.iter().zip(chosen) {
            match text {
                Some(text) if *is_chosen && !text.is_empty() => column.append_option(erased(text)),
                text => column.append_option(text),
            }
        }
        Ok(Arc::new(column.finish()))
    };
    let in_binaries = |erased: fn(&[u8]) -> Vec<u8>| -> Result<ArrayRef, FileError> {
        let mut column = BinaryBuilder::new();
        for (bytes, is_chosen) in binaries(rows, name)?.ok_or(FileError::Mistyped(name))?.iter().zip(chosen) {
            match bytes {
                Some(bytes) if *is_chosen => column.append_value(erased(bytes)),
                bytes => column.append_option(bytes),
            }
        }
        Ok(Arc::new(column.finish()))
    };
    Ok(Some(match name {
        "user_id" | "ip_address" => in_texts(&|_| None)?,
        "user_agent" => in_texts(&|_| Some(String::new()))?,
        "attributes" => in_texts(&|attributes| Some(kept_attributes(attributes)))?,
        "malformed" => in_texts(&|_| Some(ERASED.to_owned()))?,
        "reason" | "judge" => in_texts(&|text| Some(if whose.erases(name, text) { ERASED } else { text }.to_owned()))?,
        "impression_token" => in_binaries(kept_token)?,
        // An emptied record still counts as malformed.
        "raw" => in_binaries(|_| Vec::new())?,
        _ => {
            let agents = texts(rows, "user_agent")?;
            let kept = |(row, bits): (usize, Option<u32>)| {
                bits.map(|bits| if chosen[row] { kept_evidence(bits, text_at(agents, row).as_bytes()) } else { bits })
            };
            let evidence = evidence(rows)?.ok_or(FileError::Mistyped(name))?;
            Arc::new(evidence.iter().enumerate().map(kept).collect::<UInt32Array>())
        }
    }))
}

/// Checks that the files differ only in personal fields, and that no click's validity or price has changed.
fn require_same_bill(before: &Bytes, after: &Bytes) -> Result<(), FileError> {
    let mut after = rows_of(after)?;
    for before in rows_of(before)? {
        let (before, after) = (before?, after.next().ok_or(FileError::RewriteDiffers)??);
        let is_kept = |place: usize| {
            let name = before.schema_ref().field(place).name().as_str();
            NAMING.contains(&name) || FOLLOWING.contains(&name) || before.column(place) == after.column(place)
        };
        let is_same = before.schema() == after.schema() && (0..before.num_columns()).all(is_kept);
        if !is_same || billed_as(&before)? != billed_as(&after)? {
            return Err(FileError::RewriteDiffers);
        }
    }
    if after.next().is_none() { Ok(()) } else { Err(FileError::RewriteDiffers) }
}

/// For each click, whether it is invalid, and its signed price.
fn billed_as(rows: &RecordBatch) -> Result<Vec<(bool, Option<SignedPrice>)>, FileError> {
    let Some((evidence, tokens)) = evidence(rows)?.zip(binaries(rows, "impression_token")?) else {
        return Ok(Vec::new());
    };
    let agents = texts(rows, "user_agent")?;
    let of_row = |row: usize| {
        (is_invalid(evidence.value(row), text_at(agents, row).as_bytes()), SignedPrice::of_token(tokens.value(row)))
    };
    Ok((0..rows.num_rows()).filter(|row| evidence.is_valid(*row)).map(of_row).collect())
}

/// A text column, or `None` if the file lacks it because it holds verdicts or comes from an earlier release.
fn texts<'a>(rows: &'a RecordBatch, name: &'static str) -> Result<Option<&'a StringArray>, FileError> {
    rows.column_by_name(name).map(|column| column.as_string_opt().ok_or(FileError::Mistyped(name))).transpose()
}

fn binaries<'a>(rows: &'a RecordBatch, name: &'static str) -> Result<Option<&'a BinaryArray>, FileError> {
    rows.column_by_name(name).map(|column| column.as_binary_opt().ok_or(FileError::Mistyped(name))).transpose()
}

fn evidence(rows: &RecordBatch) -> Result<Option<&UInt32Array>, FileError> {
    let column = rows.column_by_name("evidence");
    column.map(|column| column.as_primitive_opt::<UInt32Type>().ok_or(FileError::Mistyped("evidence"))).transpose()
}

fn text_at(column: Option<&StringArray>, row: usize) -> &str {
    column.filter(|column| column.is_valid(row)).map_or("", |column| column.value(row))
}

#[cfg(test)]
mod tests {
    use clicktally_privacy::{Subject, SubjectKey};
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
    use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
    use prost::Message;

    use super::*;
    use crate::{RawRecord, encode, encode_verdicts, schema};

    const EVERYONE: Whose = Whose::Everyone { is_code: |reason| reason == "burst" };

    fn records(values: impl IntoIterator<Item = Vec<u8>>) -> Vec<RawRecord> {
        (0..).zip(values).map(|(offset, value)| RawRecord { offset, arrival_ms: 9, value }).collect()
    }

    fn click(name: &str, ip_address: &str) -> Click {
        Click {
            click_id: 1 << 20,
            campaign_id: 1,
            ad_id: 2,
            event_time_ms: 9,
            user_id: name.to_owned(),
            ip_address: ip_address.to_owned(),
            user_agent: format!("Googlebot of {name}"),
            impression_token: if name == "bert" { "price1.20000.key.signature" } else { name }.into(),
            attributes: format!(r#"{{"mail":"{name}"}}"#),
            ..Click::default()
        }
    }

    fn file(clicks: &[Click]) -> Bytes {
        let malformed = ["anna", "carl"].map(|name| format!(r#"{{"user_id": "{name}", "#).into_bytes());
        let values = clicks.iter().map(|click| encode_record(std::slice::from_ref(click))).chain(malformed);
        encode(ShardId(0), &records(values), Partitioner::new(1)).unwrap().content.into()
    }

    fn people() -> [Click; 3] {
        [click("anna", "192.0.2.1"), click("bert", "192.0.2.2"), click("carl", "192.0.2.3")]
    }

    fn anna_and_bert() -> Whose {
        let subjects = [Subject::user("anna").unwrap(), Subject::address("192.0.2.2").unwrap()];
        Whose::Subjects(Arc::new(Subjects::of(&subjects)))
    }

    /// How many values of the file hold the text.
    fn mentions(content: &Bytes, text: &str) -> usize {
        let rows = rows_of(content).unwrap().next().unwrap().unwrap();
        let of_column = |column: &ArrayRef| {
            let column = arrow_cast::cast(column, &arrow_schema::DataType::Utf8).unwrap();
            column.as_string::<i32>().iter().flatten().filter(|value| value.contains(text)).count()
        };
        rows.columns().iter().map(of_column).sum()
    }

    #[test]
    fn subjects_are_erased_once_and_their_neighbour_stays_also_in_files_of_earlier_releases() {
        let present = file(&people());
        let rows = rows_of(&present).unwrap().next().unwrap().unwrap();
        let rows = rows.project(&(0..schema().index_of("ad_text").unwrap()).collect::<Vec<_>>()).unwrap();
        let mut earlier = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
        earlier.write(&rows).unwrap();
        for before in [present, earlier.into_inner().unwrap().into()] {
            let ErasedFile { content, clicks } = erase(&before, &anna_and_bert()).unwrap().unwrap();
            assert_eq!(clicks, 2);
            for value in ["anna", "bert", "192.0.2.1", "192.0.2.2"] {
                assert!(mentions(&before, value) > 0 && mentions(&content, value) == 0, "{value}");
            }
            assert_eq!(mentions(&content, "carl"), mentions(&before, "carl"));
            assert!(erase(&content, &anna_and_bert()).unwrap().is_none());
            assert_eq!(mentions(&erase(&content, &EVERYONE).unwrap().unwrap().content, "carl"), 0);
        }
    }

    #[test]
    fn a_limited_user_id_is_counted_and_erased_only_in_its_source() {
        let of = |source: &str| Click { source: source.to_owned(), ..click("anna", "192.0.2.1") };
        let before = file(&[of("east"), of("west"), of("west")]);
        let named = ["dora", "anna"].map(|id| Subject::of(Subject::user(id).ok(), None, Some("east")).unwrap());
        let (subjects, mut count) = (Subjects::of(&named), SubjectCount::default());
        count.add_file(&before, &subjects).unwrap();
        let matched = count.tally.matched(&SubjectKey::default().hashes(&named));
        assert_eq!(
            (count.matched, matched.records, matched.unmatched),
            (1, 1, vec![1]),
            "without the malformed record"
        );
        let after = erase(&before, &Whose::Subjects(Arc::new(subjects))).unwrap().unwrap();
        assert_eq!((after.clicks, mentions(&after.content, "192.0.2.1")), (1, 2));
    }

    #[test]
    fn a_verdict_loses_a_reason_that_names_a_subject() {
        let verdict = |reason: &str| Verdict {
            click_id: 1 << 20,
            event_time_ms: 9,
            traffic: TrafficClass::GeneralInvalid.into(),
            tier: VerdictTier::Review.into(),
            reason: reason.to_owned(),
            judge: "finance".to_owned(),
            ..Verdict::default()
        };
        let values = ["Click farm of anna.", "carl too", "burst"].map(|reason| verdict(reason).encode_to_vec());
        let before = encode_verdicts(0, &records(values)).unwrap().content.into();
        let after = erase(&before, &anna_and_bert()).unwrap().unwrap().content;
        assert_eq!(["anna", "carl", "finance"].map(|text| mentions(&after, text)), [0, 1, 3]);
        let after = erase(&after, &EVERYONE).unwrap().unwrap().content;
        assert_eq!(["carl", "burst", "finance"].map(|text| mentions(&after, text)), [0, 1, 3]);
    }

    #[test]
    fn a_successor_that_would_change_a_bill_is_noticed() {
        let changes: [fn(&mut Click); 3] =
            [|click| click.user_agent.clear(), |click| click.impression_token.clear(), |click| click.ad_id += 1];
        for change in changes {
            let mut changed = people();
            change(&mut changed[1]);
            assert!(matches!(require_same_bill(&file(&people()), &file(&changed)), Err(FileError::RewriteDiffers)));
        }
    }

    #[test]
    fn every_personal_column_is_rewritten() {
        let classes = include_str!("../../../proto/schema/classes.txt").lines();
        let personal = classes.filter_map(|line| line.split_once(" personal: "));
        let of_files =
            personal.filter(|(stores, _)| stores.contains("archive.clicks") || stores.contains("archive.verdicts"));
        let columns: Vec<&str> = of_files.flat_map(|(_, columns)| columns.split(' ')).collect();
        assert!(columns.contains(&"user_id"));
        assert!(columns.iter().all(|name| NAMING.contains(name) || FOLLOWING.contains(name)), "{columns:?}");
    }
}
