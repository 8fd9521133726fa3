//! `--from` of `fraud evaluate` and `fraud train`: reads an operator's logs as an import does, and judges their clicks.

use clicktally_fraud::sender::tag_of;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{bail, ensure};
use clap::builder::NonEmptyStringValueParser;
use clicktally_agent::foreign_log::{LineFile, LogFile, LogOptions, Rereadable};
use clicktally_agent::load::playback::totals::{Ledger, RowGroup, create_list};
use clicktally_agent::terminal::printable;
use clicktally_capture::local_gate::LocalGate;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_foreign_logs::skip::{FieldFault, SkipReason};
use clicktally_fraud::evaluation::KnownClick;
use clicktally_fraud::evaluation::history::{HistoryEvaluation, evaluate};
use clicktally_fraud::judges::Judges;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::sighting::{Sighting, publisher_of};
use clicktally_node::config::Config;
use clicktally_node::fraud_lists;
use clicktally_privacy::Hidden;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::PRICE_MICROS_MAX;
use clicktally_proto::money::Micros;
use serde::Serialize;

use crate::cli::amount::parse_amount;
use crate::tools::import::admit_row;
use crate::tools::local_gate::local_gate;

/// All clicks are in memory, and each takes about a kilobyte.
const LINES_MAX: u64 = 2_000_000;
const _: () = assert!(LINES_MAX.checked_mul(PRICE_MICROS_MAX.unsigned_abs()).is_some());

#[derive(Debug, clap::Args)]
pub(super) struct HistoryOptions {
    /// Click logs in any format of `clicktally import`, of at most 2,000,000 lines together. - is standard input.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub(super) from: Vec<PathBuf>,
    /// The column or field that holds `valid` or `invalid`, or 0 or 1. It may be empty in some rows. 1 is invalid,
    /// unless the name is `valid` or `is_valid`.
    #[arg(long, value_name = "NAME", requires = "from", value_parser = NonEmptyStringValueParser::new())]
    pub(super) label_column: Option<String>,
    /// The campaign of rows that name none. Without it, the ad of such a row counts as its campaign.
    #[arg(long, requires = "from", value_parser = |text: &str| TextId::of(text))]
    campaign_id: Option<TextId>,
    /// The price of rows that name none, such as 0.42.
    #[arg(long, value_name = "AMOUNT", requires = "from", value_parser = price, allow_negative_numbers = true)]
    cost_per_click: Option<Micros>,
    /// Writes every row that was left out: a JSON line each, {"line", "reason", "detail", "file"}.
    #[arg(long, value_name = "FILE", requires = "from")]
    skipped: Option<PathBuf>,
    #[command(flatten)]
    log: LogOptions,
}

fn price(text: &str) -> Result<Micros, String> {
    let micros = parse_amount(text)?;
    (micros <= PRICE_MICROS_MAX).then_some(micros).ok_or(format!("it is above {}", PRICE_MICROS_MAX / 1_000_000))
}

#[derive(Serialize)]
pub(super) struct History {
    #[serde(flatten)]
    pub(super) evaluation: HistoryEvaluation,
    /// Clicks with neither a user id nor an address.
    pub(super) anonymous_clicks: usize,
    pub(super) files: Vec<ReadLog>,
}

#[derive(Serialize)]
pub(super) struct ReadLog {
    pub(super) file: String,
    rows: u64,
    pub(super) skipped: Vec<RowGroup>,
}

struct LabelledClick {
    click: Click,
    publisher: String,
    is_invalid: Option<bool>,
}

impl History {
    /// Judges as the mode `enforce` would. Faulty rows are left out and named, but a wrong label is an error.
    pub(super) fn judge(options: &HistoryOptions, mut config: Config) -> anyhow::Result<History> {
        let inputs = open_within_limit(&options.from)?;
        config.fraud.mode = Mode::Enforce;
        // Tokens are not checked: the keys that signed old ones may be gone.
        config.fraud.token_sources.clear();
        config.capture.link_keys.clear();
        let lists = Arc::new(fraud_lists::load(&config.fraud)?);
        let judges = Judges { mode: Mode::Enforce, thresholds: config.fraud.thresholds(), lists, ..Judges::default() };
        let gate = local_gate(&config, "anonymous", Hidden::default());
        let list = options.skipped.as_deref().map(|list| create_list(list, &options.from)).transpose()?;
        let (mut clicks, mut files) = (Vec::new(), Vec::new());
        for input in &inputs {
            files.push(options.read(input, &gate, list.as_ref(), &mut clicks)?);
        }
        if clicks.is_empty() {
            let skipped = files.iter().flat_map(|log| log.skipped.iter().map(move |group| (&log.file, group)));
            let Some((file, group)) = skipped.max_by_key(|(_, group)| group.rows) else {
                bail!("{} has no rows: name a log with clicks", files[0].file);
            };
            bail!(
                "no row is a click: {file}, line {}: {}; check --format, --where and --columns, such as ad_id=path for \
                 an access log without ads",
                group.first_line,
                group.example
            );
        }
        if let Some(name) = &options.label_column {
            let has_label = clicks.iter().any(|click| click.is_invalid.is_some());
            ensure!(has_label, "no click has a label in '{name}': correct --label-column, or leave it out");
        }
        let known: Vec<_> = clicks.iter().map(LabelledClick::known).collect();
        let is_anonymous = |click: &&KnownClick<'_>| !click.sighting.has_user() && click.sighting.ip_address.is_empty();
        let anonymous_clicks = known.iter().filter(is_anonymous).count();
        Ok(History { evaluation: evaluate(known, &judges), anonymous_clicks, files })
    }
}

/// Counts the lines first, which is far quicker than to read their clicks.
fn open_within_limit(paths: &[PathBuf]) -> anyhow::Result<Vec<Rereadable>> {
    let (mut inputs, mut count) = (Vec::new(), 0);
    for path in paths {
        let input = Rereadable::open(path)?;
        let mut lines = LineFile::of(input.input()?);
        while lines.next_line()?.is_some() {
            count += 1;
            ensure!(count <= LINES_MAX, "--from has more than {LINES_MAX} lines: pass fewer days, or only the clicks");
        }
        inputs.push(input);
    }
    Ok(inputs)
}

impl HistoryOptions {
    /// `list` is the file of `--skipped`.
    fn read(
        &self,
        input: &Rereadable,
        gate: &LocalGate,
        list: Option<&File>,
        clicks: &mut Vec<LabelledClick>,
    ) -> anyhow::Result<ReadLog> {
        let mut rules = self.log.rules(None)?;
        rules.columns.label.clone_from(&self.label_column);
        let file = printable(input.name());
        let mut log = LogFile::of(input, rules)?;
        log.read_ahead()?;
        let mut ledger = Ledger::new(0, file.clone(), list.map(File::try_clone).transpose()?);
        while let Some(row) = log.next_row()? {
            ledger.read_row();
            let mut row = match row {
                LogRow::Click(row) => row,
                // Figures without one kind of label would mislead.
                LogRow::Skipped {
                    line,
                    reason: reason @ SkipReason::Field { fault: FieldFault::NotALabel(_), .. },
                } => {
                    bail!("{file}, line {line}: {reason}")
                }
                LogRow::Skipped { line, reason } => {
                    ledger.skip(line, &reason.group(), &reason.to_string(), reason.is_fault())?;
                    continue;
                }
            };
            row.impression_token.clear();
            if row.cost_per_click_micros == 0 {
                row.cost_per_click_micros = self.cost_per_click.unwrap_or(0);
            }
            let campaign = row.campaign.as_ref().or(self.campaign_id.as_ref()).unwrap_or(&row.ad);
            match admit_row(gate, &row, campaign, row.time_ms) {
                Ok(click) => {
                    ledger.played(row.campaign.is_some(), row.is_address_left_out);
                    let publisher = publisher_of(&click.attributes).into_owned();
                    clicks.push(LabelledClick { click, publisher, is_invalid: row.is_labelled_invalid });
                }
                Err(refusal) => {
                    let group = format!("{} unusable", refusal.field().unwrap_or("row"));
                    ledger.skip(row.line, &group, &refusal.to_string(), true)?;
                }
            }
        }
        let totals = ledger.finish()?;
        Ok(ReadLog { file, rows: totals.rows, skipped: totals.skipped })
    }
}

impl LabelledClick {
    fn known(&self) -> KnownClick<'_> {
        let click = &self.click;
        let sighting = Sighting {
            click_id: click.click_id,
            event_time_ms: click.event_time_ms,
            ingest_time_ms: click.ingest_time_ms,
            campaign_id: click.campaign_id,
            ad_id: click.ad_id,
            evidence: click.evidence,
            sender_tag: tag_of(&click.attributes),
            source: &click.source,
            publisher: &self.publisher,
            user_id: &click.user_id,
            ip_address: &click.ip_address,
            user_agent: &click.user_agent,
            country: &click.country,
            ..Sighting::default()
        };
        KnownClick { sighting, is_fraud: self.is_invalid, price_micros: click.cost_per_click_micros.unsigned_abs() }
    }
}
