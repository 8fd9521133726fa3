//! What must hold for the other forms of generated invoices.
use super::generated::invoice;
use clicktally_forms::pdf::{self, Fonts};
use clicktally_forms::{Evidence, Invoice, InvoiceKind, Totals, focus, lines_csv, ubl};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

pub(super) fn column(table: &[u8], heading: &str) -> Vec<String> {
    let mut reader = csv::Reader::from_reader(table);
    let place = reader.headers().unwrap().iter().position(|name| name == heading).unwrap();
    reader.records().map(|row| row.unwrap()[place].to_owned()).collect()
}

/// In the smallest unit of the currency.
fn sum(amounts: &[String]) -> i64 {
    amounts.iter().map(|amount| amount.replace('.', "").parse::<i64>().unwrap()).sum()
}

#[test]
fn costs_sum_to_what_is_paid() {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    for number in 0..500 {
        let invoice = invoice(&mut rng, number);
        let totals = Totals::of(&invoice).unwrap();
        let sign = if invoice.kind == InvoiceKind::CreditNote { -1 } else { 1 };
        let focus = focus::write(&invoice, &totals).unwrap();
        assert_eq!(sum(&column(&focus, "BilledCost")), sign * totals.payable);
        let lines = lines_csv::write(&invoice, &totals).unwrap();
        assert_eq!(sum(&column(&lines, "amount")), sign * totals.net);
        assert!(column(&lines, "campaign").iter().all(|name| !name.starts_with('=')), "a spreadsheet would run it");
    }
}

fn draw(invoice: &Invoice) -> Vec<u8> {
    let totals = Totals::of(invoice).unwrap();
    let electronic = ubl::write(invoice, &totals).unwrap();
    pdf::write(invoice, &totals, &Fonts::default(), electronic).unwrap().bytes
}

/// `CLICKTALLY_FORMS=FOLDER` keeps them, to be looked at.
#[test]
fn the_same_invoice_gives_the_same_pdf() {
    let mut rng = ChaCha8Rng::seed_from_u64(9);
    for number in 0..20 {
        let mut invoice = invoice(&mut rng, number);
        let lines = invoice.lines.clone();
        invoice.lines = lines.iter().cycle().take(lines.len() * (1 + number as usize)).cloned().collect();
        invoice.evidence = Some(Evidence {
            merkle_root: Some("5e7a".repeat(16)),
            checkpoint: None,
            methodology: "2026.1".to_owned(),
            log: Vec::new(),
        });
        let drawn = draw(&invoice);
        assert_eq!(drawn, draw(&invoice));
        if let Ok(folder) = std::env::var("CLICKTALLY_FORMS") {
            let focus = focus::write(&invoice, &Totals::of(&invoice).unwrap()).unwrap();
            std::fs::write(format!("{folder}/{}.pdf", invoice.number), drawn).unwrap();
            std::fs::write(format!("{folder}/{}.csv", invoice.number), focus).unwrap();
        }
    }
}
