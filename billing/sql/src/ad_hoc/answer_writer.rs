//! The forms of an answer.

use std::error::Error;
use std::io::Write;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::compute::cast;
use arrow::csv;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::json::{LineDelimitedWriter, WriterBuilder};
use arrow::record_batch::RecordBatch;
use arrow::util::pretty::pretty_format_batches;
use clicktally_billing::engines::AnswerForm;
use clicktally_forms::spreadsheet_text;
use parquet::arrow::ArrowWriter;

use super::exact_ids::ExactIds;

/// Whatever writes fails in its own way, and only a person reads it.
pub(super) type Written<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The columns of a table are as wide as their longest value, so all rows are in memory. A longer answer ends with a
/// line that says so.
const ROWS_IN_A_TABLE_MAX: usize = 1_000;

pub(super) enum AnswerWriter<W: Write + Send> {
    Table { out: W, shown: Vec<RecordBatch>, rows: usize },
    Csv(csv::Writer<W>),
    Json(LineDelimitedWriter<W>),
    Parquet(ArrowWriter<W>),
}

impl<W: Write + Send> AnswerWriter<W> {
    pub(super) fn open(form: AnswerForm, schema: &SchemaRef, out: W) -> Written<AnswerWriter<W>> {
        Ok(match form {
            // An answer without rows still has its columns.
            AnswerForm::Table => {
                AnswerWriter::Table { out, shown: vec![RecordBatch::new_empty(schema.clone())], rows: 0 }
            }
            AnswerForm::Csv => AnswerWriter::Csv(csv::Writer::new(out)),
            AnswerForm::Json => {
                AnswerWriter::Json(WriterBuilder::new().with_encoder_factory(Arc::new(ExactIds)).build(out))
            }
            AnswerForm::Parquet => AnswerWriter::Parquet(ArrowWriter::try_new(out, schema.clone(), None)?),
        })
    }

    pub(super) fn write(&mut self, some: &RecordBatch) -> Written<()> {
        match self {
            AnswerWriter::Table { shown, rows, .. } => {
                let room = ROWS_IN_A_TABLE_MAX.saturating_sub(*rows).min(some.num_rows());
                shown.push(some.slice(0, room));
                *rows += some.num_rows();
            }
            AnswerWriter::Csv(writer) => writer.write(&for_spreadsheets(some)?)?,
            AnswerWriter::Json(writer) => writer.write(some)?,
            AnswerWriter::Parquet(writer) => writer.write(some)?,
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Written<()> {
        match self {
            AnswerWriter::Table { mut out, shown, rows } => {
                // Clicks hold the text of strangers, and a terminal obeys control characters.
                let table = pretty_format_batches(&shown)?.to_string();
                writeln!(out, "{}", table.replace(is_obeyed, "\u{fffd}"))?;
                if rows > ROWS_IN_A_TABLE_MAX {
                    writeln!(
                        out,
                        "These are {ROWS_IN_A_TABLE_MAX} of {rows} rows: save the answer to a file for all."
                    )?;
                }
                out.flush()?;
            }
            AnswerWriter::Csv(writer) => writer.into_inner().flush()?,
            AnswerWriter::Json(mut writer) => {
                writer.finish()?;
                writer.into_inner().flush()?;
            }
            AnswerWriter::Parquet(writer) => drop(writer.close()?),
        }
        Ok(())
    }
}

/// Control characters, and overrides of the direction of writing.
fn is_obeyed(letter: char) -> bool {
    (letter.is_control() && letter != '\n') || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the strings in the rows that a spreadsheet would run as formulas.
fn for_spreadsheets(rows: &RecordBatch) -> Written<RecordBatch> {
    let mut columns: Vec<(String, ArrayRef)> = Vec::new();
    for (field, column) in rows.schema_ref().fields().iter().zip(rows.columns()) {
        let column: ArrayRef = if is_text(field.data_type()) {
            let texts = cast(column, &DataType::Utf8)?;
            Arc::new(texts.as_string::<i32>().iter().map(|text| text.map(spreadsheet_text)).collect::<StringArray>())
        } else {
            Arc::clone(column)
        };
        columns.push((field.name().clone(), column));
    }
    Ok(RecordBatch::try_from_iter(columns)?)
}

fn is_text(kind: &DataType) -> bool {
    match kind {
        DataType::Dictionary(_, values) => is_text(values),
        _ => matches!(kind, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View),
    }
}
