//! `clicktally attribution paths`: the cluster's models of attribution, over a table of paths.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use clicktally_agent::foreign_log::TableFile;
use clicktally_agent::terminal::{Output, printable, say};
use clicktally_attribution::{CONVERSION_MICROS, HALF_LIFE_MS, MARKOV_CHANNELS_MAX, Model, Tally, Touch};
use clicktally_foreign_logs::skip::Shown;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::total_label::TotalLabel;
use clicktally_proto::text::cell;
use comfy_table::Table;
use serde::Serialize;

#[derive(Debug, Args)]
pub(super) struct PathsArguments {
    /// A table with the columns path (channels joined by ' > ', oldest first), conversions and nulls (how often the
    /// path did not convert). '-' reads standard input.
    file: PathBuf,
    /// first, last, linear, time_decay or markov.
    #[arg(long)]
    model: Model,
    /// For time_decay: a channel earns half as much as the one so many steps later.
    #[arg(long, value_name = "STEPS", default_value_t = 7, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    half_life: u64,
}

/// The channels are numbered as they appear in the file.
#[derive(Default)]
struct Paths {
    numbers: BTreeMap<String, usize>,
    tally: Tally<usize>,
}

#[derive(Serialize)]
struct Channel<'a> {
    channel: &'a str,
    conversions: f64,
    share: f64,
}

#[derive(Serialize)]
struct Credits<'a> {
    model: Model,
    channels: Vec<Channel<'a>>,
    attributed: i64,
    unattributed: i64,
}

pub(super) fn run(arguments: &PathsArguments, output: Output) -> anyhow::Result<()> {
    let Paths { numbers, tally } = read(arguments)?;
    let (model, attributed_micros) = (arguments.model, tally.attributed().conversions_micros);
    if attributed_micros == 0 {
        tracing::warn!("no path has a conversion, so no channel has credit");
    }
    let pooled = if model == Model::Markov { tally.pooled_channels() } else { 0 };
    if pooled > 0 {
        tracing::warn!(
            "there are more than {MARKOV_CHANNELS_MAX} channels, so the credits of the {pooled} rarest are approximate"
        );
    }
    let credits = tally.credits(model);
    let micros = |number: &usize| credits.get(number).map_or(0, |credit| credit.conversions_micros);
    let mut ranked: Vec<(&String, i64)> = numbers.iter().map(|(name, number)| (name, micros(number))).collect();
    ranked.sort_by_key(|(_, micros)| Reverse(*micros));
    let channels = ranked.into_iter().map(|(name, micros)| Channel {
        channel: name,
        conversions: micros as f64 / CONVERSION_MICROS as f64,
        share: micros as f64 / attributed_micros.max(1) as f64,
    });
    let credits = Credits {
        model,
        channels: channels.collect(),
        attributed: attributed_micros / CONVERSION_MICROS,
        unattributed: tally.unattributed().conversions_micros / CONVERSION_MICROS,
    };
    match output {
        Output::Json => say(&serde_json::to_string(&credits)?),
        Output::Table => print(&credits),
    }
    Ok(())
}

fn read(arguments: &PathsArguments) -> anyhow::Result<Paths> {
    let needed: &[&str] = match arguments.model {
        Model::Markov => &["path", "conversions", "nulls"],
        _ => &["path", "conversions"],
    };
    let mut file = TableFile::open(&arguments.file, needed)?;
    let columns = (file.needed_column("path")?, file.needed_column("conversions")?, file.column("nulls")?);
    let name = file.name().to_owned();
    let step_ms = HALF_LIFE_MS / arguments.half_life;
    let mut paths = Paths::default();
    while let Some(row) = file.next_row()? {
        row.and_then(|row| paths.add(&row, &columns, step_ms)).with_context(|| name.clone())?;
    }
    if let Some(total) = paths.numbers.keys().find(|name| TotalLabel::of(name.as_bytes()) == Some(TotalLabel::Whole)) {
        tracing::warn!("{name}: {total:?} counts as a channel: remove its row if it is the sum of the others");
    }
    Ok(paths)
}

impl Paths {
    fn add(&mut self, row: &Row, columns: &(Column, Column, Option<Column>), step_ms: u64) -> Result<(), RowFault> {
        let (path, conversions, nulls) = columns;
        let mut channels = Vec::new();
        for name in row.text(path)?.into_iter().flat_map(|text| text.split('>')).map(str::trim) {
            if name.is_empty() {
                return Err(row.fault(path, "has a channel without a name: write it as search > display > email"));
            }
            let next = self.numbers.len();
            channels.push(*self.numbers.entry(name.to_owned()).or_insert(next));
        }
        let steps_left = (0..channels.len() as u64).rev();
        let touches =
            channels.iter().zip(steps_left).map(|(&channel, steps)| Touch { channel, age_ms: steps * step_ms });
        self.tally
            .add_converted(&touches.collect::<Vec<_>>(), count(row, conversions)?, None)
            .map_err(|error| row.fault(conversions, format!("is too large: {error}")))?;
        if let Some(nulls) = nulls {
            self.tally.add_unconverted(&channels, count(row, nulls)?);
        }
        Ok(())
    }
}

/// An empty cell is 0.
fn count(row: &Row, column: &Column) -> Result<u64, RowFault> {
    let Some(text) = row.text(column)? else { return Ok(0) };
    let whole = cell::micros(text).ok().filter(|micros| micros % CONVERSION_MICROS == 0);
    whole.map(|micros| (micros / CONVERSION_MICROS).unsigned_abs()).ok_or_else(|| {
        let text = Shown::of(text.as_bytes());
        row.fault(column, format!("is {text}, which is not a count: write up to 12 digits without separators, as 1234"))
    })
}

fn print(credits: &Credits<'_>) {
    let mut table = Table::new();
    table.set_header(["channel", "conversions", "share"]);
    for Channel { channel, conversions, share } in &credits.channels {
        table.add_row([printable(channel), format!("{conversions:.6}"), format!("{:.1}%", 100.0 * share)]);
    }
    say(&table.to_string());
    say(&format!(
        "model: {}, attributed: {}, unattributed: {}",
        credits.model, credits.attributed, credits.unattributed
    ));
}
