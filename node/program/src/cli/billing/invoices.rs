//! The subcommands of `clicktally billing` for issued invoices: what is open, payments, set-offs and voiding.

use anyhow::{Context, bail};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use clicktally_billing::Day;
use clicktally_billing::issue::{self, Closing, IssuedRow, IssuedRun, Transfer, written_amount};
use clicktally_billing::proofs::UnprovenRun;
use clicktally_database::Database;
use clicktally_database::billing::{
    InvoiceState, IssuedInvoice, Payment, issued_invoice, issued_invoices, payments_of,
};
use clicktally_database::catalog::credit_limit::credited_by_note;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::money::{Micros, Money};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::amount::parse_amount;
use crate::cli::result::show;
use crate::cli::{Output, say};

/// So many invoices are read at once.
const INVOICES_PER_QUERY: usize = 1_000;

#[derive(Debug, Subcommand)]
pub(super) enum InvoiceAction {
    /// Lists invoices and credit notes with their open amounts.
    #[command(after_help = "Example:\n  clicktally billing invoices --open --config node.toml")]
    Invoices {
        /// Only those of one advertiser.
        #[arg(long, value_name = "ID")]
        advertiser: Option<String>,
        /// Only those that are neither paid nor void.
        #[arg(long)]
        open: bool,
    },
    /// Records a payment of an invoice, or a refund of a credit note, in full or in part.
    #[command(after_help = "Example:\n  \
        clicktally billing pay CT-000001 --on 2026-12-15 --reference TR-77 --by \"$USER\" --config node.toml")]
    Pay {
        number: String,
        /// In the invoice's currency, such as 1250.50. Without it, all that is open. What exceeds the open amount of an
        /// invoice joins the advertiser's deposits.
        #[arg(long, value_parser = parse_amount, allow_negative_numbers = true)]
        amount: Option<Micros>,
        /// The day on which the money arrived, as YYYY-MM-DD.
        #[arg(long)]
        on: Day,
        /// The bank's payment reference.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reference: String,
        /// Who records the payment.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
    },
    /// Sets a credit note off against an invoice, as far as both are open. No money moves.
    #[command(after_help = "Example:\n  \
        clicktally billing set-off CT-000007 --against CT-000006 --by \"$USER\" --config node.toml")]
    SetOff {
        credit_note: String,
        /// An invoice of the same advertiser and currency. Without it, the one that the credit note corrects.
        #[arg(long, value_name = "NUMBER")]
        against: Option<String>,
        /// Who decides this. It is recorded.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
    },
    /// Lists the payments and set-offs of an invoice or a credit note, also those that were undone.
    Payments { number: String },
    /// Undoes a payment or a set-off by recording its opposite. Its amount is open again.
    #[command(after_help = "Example:\n  \
        clicktally billing undo-payment CT-000001/paid --reason returned --by \"$USER\" --config node.toml")]
    UndoPayment {
        /// An id that `payments` lists, or the number of an invoice that has only one payment.
        payment: String,
        /// Why it is undone. It is recorded.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reason: String,
        /// Who decides this. It is recorded.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
    },
    /// Declares an invoice void, such as one with a wrong address. Its number stays, and the next `issue` puts its
    /// clicks on another invoice. Credit notes that were issued with it become void, too.
    Void {
        number: String,
        /// Why it is void. It is recorded.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reason: String,
        /// Who decides this. It is recorded.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
    },
}

impl InvoiceAction {
    pub(super) async fn run(self, database: &Database, output: Output) -> anyhow::Result<()> {
        let clock = &SystemClock;
        match self {
            InvoiceAction::Invoices { advertiser, open } => {
                let advertiser = advertiser.as_deref().map(id_of).transpose().context("--advertiser is not an id")?;
                show_all(&[json!({ "invoices": invoices(database, advertiser, open).await? })], output)
            }
            InvoiceAction::Pay { number, amount, on, reference, by } => {
                // Only a node knows the budgets.
                if let Some((advertiser, _)) = credited_by_note(database, &number).await? {
                    let id = advertiser.written;
                    bail!(
                        "budgets may need the credit of {number}: record its refund with `clicktally account refund {id} \
                         --credit-note {number}`, which checks that"
                    );
                }
                let transfer =
                    Transfer { on: on.date(), amount_micros: amount, reference: &reference, by: &by, claim: None };
                let paid = issue::pay(database, &number, transfer, clock).await?;
                if let Some(excess) = paid.excess.map(written_amount) {
                    tracing::warn!(
                        "{excess} more than was open has joined the deposits; `undo-payment` takes a mistake back"
                    );
                }
                show_all(&[paid], output)
            }
            InvoiceAction::SetOff { credit_note, against, by } => {
                show_all(&issue::set_off(database, &credit_note, against.as_deref(), &by, clock).await?, output)
            }
            InvoiceAction::Payments { number } => show_all(&[payments(database, &number).await?], output),
            InvoiceAction::UndoPayment { payment, reason, by } => {
                show_all(&issue::undo_payment(database, &payment, (&by, &reason), clock).await?, output)
            }
            InvoiceAction::Void { number, reason, by } => {
                show_all(&issue::close(database, &number, Closing::Void, (&by, &reason), clock).await?, output)
            }
        }
    }
}

async fn invoices(database: &Database, advertiser: Option<u64>, only_open: bool) -> anyhow::Result<Vec<Value>> {
    let (mut rows, mut after) = (Vec::new(), String::new());
    let state = only_open.then_some(InvoiceState::Open);
    loop {
        let page = issued_invoices(database, advertiser, state, &after, INVOICES_PER_QUERY).await?;
        let Some(last) = page.last() else { return Ok(rows) };
        after.clone_from(&last.number);
        rows.extend(page.iter().map(row_of));
    }
}

fn row_of(invoice: &IssuedInvoice) -> Value {
    let money = |amount_micros| Money { amount_micros, currency: invoice.currency };
    json!({
        "number": invoice.number,
        "kind": invoice.kind,
        "advertiser_id": invoice.advertiser,
        "due_on": invoice.due_on,
        "payable": money(invoice.payable_micros),
        "open": money(invoice.open_micros),
        "state": invoice.closed.map_or("open", |(state, _)| state.as_str()),
    })
}

async fn payments(database: &Database, number: &str) -> anyhow::Result<Value> {
    let unknown = || format!("there is no invoice {number}: `clicktally billing invoices` lists them");
    let (invoice, _) = issued_invoice(database, number).await?.with_context(unknown)?;
    let row = |payment: &Payment| {
        json!({
            "payment_id": payment.payment_id,
            "on": payment.paid_on,
            "amount": Money { amount_micros: payment.amount_micros, currency: invoice.currency },
            "excess": Money { amount_micros: payment.excess_micros, currency: invoice.currency },
            "reference": payment.reference,
            "by": payment.recorded_by,
        })
    };
    let mut shown = row_of(&invoice);
    shown["payments"] = payments_of(database, number).await?.iter().map(row).collect();
    Ok(shown)
}

/// `unproven`: the days of the period whose invoices have no signed root.
pub(super) fn show_issued(
    run: &IssuedRun,
    unproven: &[UnprovenRun],
    warnings: &[String],
    is_preview: bool,
    output: Output,
) -> anyhow::Result<()> {
    let mut shown = serde_json::to_value(run)?;
    if !unproven.is_empty() {
        shown["unproven"] = serde_json::to_value(unproven)?;
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    if output == Output::Json {
        shown["warnings"] = warnings.into();
        shown["dry_run"] = is_preview.into();
        return show(&shown, output);
    }
    let row = |issued: &IssuedRow| -> anyhow::Result<Value> {
        let IssuedRow { number, kind, advertiser_id, net, tax, due_on, .. } = issued;
        let payable = net.checked_add(*tax)?;
        let mut row = json!({
            "number": number, "kind": kind, "advertiser_id": advertiser_id, "due_on": due_on, "payable": payable,
        });
        if run.issued.iter().any(|issued| issued.prepaid.amount_micros > 0) {
            row["prepaid"] = json!(issued.prepaid);
        }
        if is_preview {
            row["net"] = json!(net);
            row["tax"] = json!(tax);
        }
        Ok(row)
    };
    let rows = run.issued.iter().map(row).collect::<anyhow::Result<Value>>()?;
    if let Some(fields) = shown.as_object_mut() {
        fields.remove("issued");
        fields.insert(if is_preview { "would_issue" } else { "issued" }.to_owned(), rows);
    }
    show_all(&[shown], output)?;
    if is_preview {
        say("This is a preview: nothing was issued, and no number was spent.");
    }
    Ok(())
}

fn show_all(results: &[impl Serialize], output: Output) -> anyhow::Result<()> {
    for result in results {
        let value = serde_json::to_value(result)?;
        show(&if output == Output::Json { value } else { for_people(value) }, output)?;
    }
    Ok(())
}

/// Writes money as invoices do, and keeps the control characters of a bank's reference away from the terminal.
fn for_people(value: Value) -> Value {
    match value {
        Value::Object(fields) => match serde_json::from_value(Value::Object(fields.clone())) {
            Ok(money) => written_amount(money).into(),
            Err(_) => Value::Object(fields.into_iter().map(|(name, field)| (name, for_people(field))).collect()),
        },
        Value::Array(items) => items.into_iter().map(for_people).collect(),
        Value::String(text) => text.replace(char::is_control, "\u{fffd}").into(),
        other => other,
    }
}
