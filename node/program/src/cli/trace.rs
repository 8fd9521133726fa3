//! `clicktally trace`: the way of one click, from its arrival to its invoice line.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clicktally_agent::terminal::printable;
use clicktally_archive::ArchiveStore;
use clicktally_billing::Day;
use clicktally_billing::trace::{BillOutcome, CopyRole, Lineage, TraceTarget, TracedCopy, Tracer};
use clicktally_database::Database;
use clicktally_node::config::Config;
use clicktally_node::rules::with_rules;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::ids::{ClickId, SNOWFLAKE_EPOCH_MS};

use super::billing::NEEDS_OPERATOR;
use super::expired_days::{expired_among, expiry_notice};
use super::result::show;
use super::{Output, say};

/// How far the search goes back without `--from`.
const SEARCHED_MS: u64 = 8 * DAY_MS;
/// More copies fill a terminal. JSON has all.
const COPIES_SHOWN_MAX: usize = 10;

#[derive(Debug, Args)]
pub struct TraceCommand {
    /// The click id, as capture answered it.
    #[arg(required_unless_present = "event_id", conflicts_with_all = ["event_id", "source", "campaign"])]
    click_id: Option<u64>,
    /// The name of the sender; `anonymous` on a cluster without tokens.
    #[arg(long, value_name = "NAME", requires = "event_id")]
    source: Option<String>,
    /// The sender's own id of the click.
    #[arg(long, value_name = "ID", requires = "source", value_parser = NonEmptyStringValueParser::new())]
    event_id: Option<String>,
    /// The event's campaign. With it, the search reads a sixteenth of the files.
    #[arg(long, value_name = "ID", requires = "event_id")]
    campaign: Option<String>,
    /// The first day of event time to search, as YYYY-MM-DD in UTC; eight days before the last one if it is left out.
    #[arg(long, value_name = "DAY")]
    from: Option<Day>,
    /// The last day to search; tomorrow if it is left out.
    #[arg(long, value_name = "DAY")]
    to: Option<Day>,
    /// Leaves out the invoice line. Finding it recounts the click's day, which takes long on a large cluster.
    #[arg(long)]
    no_billing: bool,
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl TraceCommand {
    fn target(&self) -> anyhow::Result<TraceTarget> {
        Ok(match (self.click_id, &self.source, &self.event_id, &self.campaign) {
            (Some(id), ..) => TraceTarget::Click(ClickId(id)),
            (None, Some(source), Some(event_id), Some(campaign)) => {
                let campaign = id_of(campaign).map_err(|fault| anyhow!("--campaign {fault}"))?;
                TraceTarget::Click(ClickId::foreign(source, campaign, event_id))
            }
            (None, Some(source), Some(event_id), None) => {
                TraceTarget::Event { source: source.clone(), event_id: event_id.clone() }
            }
            _ => bail!("give a click id, or --source and --event-id"),
        })
    }

    fn days(&self, now_ms: u64) -> anyhow::Result<(Day, Day)> {
        let day = |time_ms| Day::of(time_ms).context("a day is out of range: check --to and the system clock");
        // A minted id holds the time of its capture. Producers that write to Kafka may use any number.
        let minted = self.click_id.map(ClickId).filter(|id| !id.is_foreign() && id.minted_millis() > DAY_MS);
        let seen_ms = minted.map_or(now_ms, |id| now_ms.min(SNOWFLAKE_EPOCH_MS + id.minted_millis()));
        let to = self.to.map_or_else(|| day(if self.from.is_some() { now_ms } else { seen_ms } + DAY_MS), Ok)?;
        let from = self.from.map_or_else(|| day(to.start_ms().saturating_sub(SEARCHED_MS)), Ok)?;
        ensure!(from <= to, "--from {from} is after the last day, {to}");
        Ok((from, to))
    }
}

pub(super) async fn run(command: TraceCommand, output: Output) -> anyhow::Result<ExitCode> {
    let now_ms = SystemClock.now_ms();
    let (target, (from, to)) = (command.target()?, command.days(now_ms)?);
    let config = Config::load(command.config.as_deref())?;
    let database = Database::connect_to_read(&config.postgres.url).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
    let config = with_rules(&config, &database).await?;
    let options = config.batch_options();
    let tracer =
        Tracer { database: &database, store: &store, options: &options, now_ms, has_billing: !command.no_billing };
    let mut trace = tracer.trace(Some(Arc::new(config.kafka_reader()?)), &target, from..=to).await?;
    let expired = expired_among(&database, from..=to).await?;
    trace.warnings.extend(expiry_notice(&expired, "their clicks cannot be found"));
    if trace.clicks.is_empty() {
        trace.warnings.push(format!(
            "no such click is stored with an event time from {from} to {to}. Search other days with --from and --to, \
             and check the source's name. Capture does not store a click that it refuses: the sender's answer has the \
             reason. `clicktally quarantine list` shows records that could not be read"
        ));
    }
    if output == Output::Json {
        show(&trace, output)?;
    } else {
        for click in &trace.clicks {
            steps(click).iter().for_each(|(step, text)| say(&format!("{step:<9}{}", printable(text))));
            say("");
        }
        trace.warnings.iter().for_each(|warning| say(&printable(warning)));
    }
    Ok(if trace.clicks.is_empty() || !expired.is_empty() { ExitCode::from(NEEDS_OPERATOR) } else { ExitCode::SUCCESS })
}

type Step = (&'static str, String);

fn steps(click: &Lineage) -> Vec<Step> {
    let Lineage { click_id, source, event_id, campaign_id, ad_id, event_time, stream, .. } = click;
    let mut steps = vec![("click", format!("{click_id}, campaign {campaign_id}, ad {ad_id}, at {event_time}"))];
    if !event_id.is_empty() {
        steps.push(("event", format!("{event_id} of source {source}")));
    }
    steps.extend(click.copies.iter().take(COPIES_SHOWN_MAX).flat_map(copy_steps));
    if click.copies.len() > COPIES_SHOWN_MAX {
        steps.push(("copy", format!("--output json lists {} more", click.copies.len() - COPIES_SHOWN_MAX)));
    }
    steps.push(("stream", stream.outcome.meaning().to_owned()));
    let state = stream.window_state.as_deref().unwrap_or("with no stored report row");
    steps.push(("window", format!("{}, {state}", stream.window)));
    if stream.is_invalid {
        steps.push(("rules", "givt: marked at capture, or its user agent declares a robot".to_owned()));
    }
    for verdict in &click.verdicts {
        let force = if verdict.is_in_force { "in force" } else { "not in force" };
        let mut text = format!("{} by {} at {}, {force}", verdict.class, verdict.tier, verdict.decided_at);
        for (name, value) in [("judge", &verdict.judge), ("reason", &verdict.reason)] {
            if !value.is_empty() {
                text += &format!("; {name}: {value}");
            }
        }
        steps.push(("verdict", text));
    }
    steps.push(("class", click.class.to_owned()));
    let Some(billing) = &click.billing else { return steps };
    let is_overruled = billing.outcome == BillOutcome::Billed && click.class != "valid";
    let remark = if is_overruled { "; a later final run of its day deducts invalid clicks" } else { "" };
    steps.extend(billing.assigned_to.iter().map(|campaign| ("assigned", format!("to the campaign {campaign}"))));
    steps.push(("billing", format!("{}{remark}", billing.outcome.meaning())));
    for line in &billing.lines {
        let change = if line.is_charge { "charged" } else { "credited" };
        let issued = line.invoice_line.as_ref().map(|line| format!("; invoice line {line}")).unwrap_or_default();
        steps.push((
            "line",
            format!("{change} {} by document {}, line {}{issued}", line.price, line.document, line.line),
        ));
    }
    steps
}

fn copy_steps(copy: &TracedCopy) -> [Step; 3] {
    let TracedCopy { logged_at, partition, offset, place, .. } = copy;
    let role = match copy.role {
        CopyRole::First => "the first copy",
        CopyRole::Duplicate => "a duplicate",
        CopyRole::Misrouted => "in a wrong partition, whose shard forwards it",
        CopyRole::Quarantined => {
            "quarantined: its event time is too far ahead of its arrival, or another text has the id of its ad or campaign"
        }
    };
    let log = if copy.is_imported {
        "imported, never in Kafka".to_owned()
    } else {
        format!("partition {partition}, offset {offset}, place {place}, at {logged_at}")
    };
    [
        ("arrived", format!("{}, {role}", copy.captured_at.as_ref().unwrap_or(logged_at))),
        ("log", log),
        ("archive", copy.archive_file.clone().unwrap_or_else(|| "not archived yet".to_owned())),
    ]
}
