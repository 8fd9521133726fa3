//! Invoices of every kind, from a seed.
use chrono::{Days, NaiveDate};
use chrono_tz::Tz;
use clicktally_forms::{Adjustment, Clicks, Invoice, InvoiceKind, Line, Party, TaxCategory, TaxRule, Totals};
use clicktally_proto::money::Currency;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

fn party(rng: &mut ChaCha8Rng, country: &str) -> Party {
    let optional = |text: &str, rng: &mut ChaCha8Rng| if rng.random() { text.to_owned() } else { String::new() };
    Party {
        name: ["Acme <Ltd> & Söhne", "株式会社広告", "O'Neill \"Ads\""].choose(rng).unwrap().to_string(),
        street: optional("Main Street 1", rng),
        city: optional("Zürich", rng),
        postal_code: optional("8001", rng),
        country: country.to_owned(),
        vat_id: Some(format!("{country}{}", rng.random_range(100_000_000..999_999_999))),
    }
}

fn line(rng: &mut ChaCha8Rng, from: NaiveDate, to: NaiveDate) -> Line {
    // Half cents and thirds of them are where rounding goes wrong.
    let price_micros = *[0, 1, 3_333, 5_000, 15_000, 250_000, 333_333, 1_999_999].choose(rng).unwrap();
    let billable = if rng.random_ratio(1, 10) { 0 } else { rng.random_range(1..100_000) };
    let optional = |text: &str, rng: &mut ChaCha8Rng| rng.random::<bool>().then(|| text.to_owned());
    Line {
        campaign_id: rng.random_range(1..1_000).to_string(),
        name: ["Spring sale", "=1+1", "Ελλάδα, лето", "A very long name of a campaign that needs two lines"]
            .choose(rng)
            .unwrap()
            .to_string(),
        from,
        to,
        insertion_order: optional("IO-2026-114", rng),
        line_item: optional("Homepage takeover", rng),
        cause: (price_micros == 0).then(|| "Given away: the budget was spent".to_owned()),
        clicks: Clicks {
            duplicates: billable / 50,
            general_invalid: billable / 20,
            sophisticated_invalid: billable / 90,
            billable,
        },
        price_micros,
    }
}

pub(crate) fn invoice(rng: &mut ChaCha8Rng, number: u32) -> Invoice {
    let kind = if rng.random_ratio(1, 4) { InvoiceKind::CreditNote } else { InvoiceKind::Invoice };
    let category = *[
        TaxCategory::Standard,
        TaxCategory::Standard,
        TaxCategory::ReverseCharge,
        TaxCategory::Exempt,
        TaxCategory::Export,
        TaxCategory::OutOfScope,
    ]
    .choose(rng)
    .unwrap();
    let first_day = NaiveDate::from_ymd_opt(2026, 1, 1).unwrap();
    let from = first_day + Days::new(rng.random_range(0..1_000));
    let to = from + Days::new(rng.random_range(0..31));
    let seller = party(rng, "DE");
    let buyer = party(rng, if category == TaxCategory::Export { "US" } else { "AT" });
    let invoice = Invoice {
        kind,
        number: format!("2026-{number:05}"),
        issued_on: to + Days::new(1),
        due_on: to + Days::new(15),
        from,
        to,
        time_zone: Tz::Europe__Berlin,
        account: "42".to_owned(),
        evidence: None,
        decimals: None,
        payment: None,
        buyer_reference: None,
        adjustments: Vec::new(),
        prepaid_micros: None,
        currency: Currency::try_from(["EUR", "USD", "JPY", "KWD"].choose(rng).unwrap().to_string()).unwrap(),
        seller,
        buyer,
        corrects: (kind == InvoiceKind::CreditNote).then(|| "2025-00001".to_owned()),
        credited_before: Default::default(),
        tax: TaxRule { category, rate_basis_points: *[0, 700, 1_900, 2_000, 2_500].choose(rng).unwrap() },
        lines: (0..rng.random_range(1..12)).map(|_| line(rng, from, to)).collect(),
    };
    if number.is_multiple_of(3) { with_account(rng, invoice) } else { invoice }
}

/// Adds a fee and goodwill, and a prepaid amount to an invoice. Every second one loses its clicks.
fn with_account(rng: &mut ChaCha8Rng, mut invoice: Invoice) -> Invoice {
    let (goodwill, on) = (rng.random_range(1..2_000_i64), invoice.to);
    let amounts = [("Set-up fee <once>", goodwill + rng.random_range(0..3)), ("=Goodwill", -goodwill)];
    invoice.adjustments = Vec::from(amounts.map(|(text, units)| Adjustment {
        adjustment_id: format!("adjustment_{}", units.abs()),
        text: text.to_owned(),
        on,
        amount_micros: units * 1_000_000,
    }));
    if rng.random() {
        (invoice.lines, invoice.corrects) = (Vec::new(), None);
    }
    let totals = Totals::of(&invoice).unwrap();
    let prepaid_micros = totals.payable / rng.random_range(1..3) * 10_i64.pow(6 - totals.decimals);
    Invoice { prepaid_micros: (invoice.kind == InvoiceKind::Invoice).then_some(prepaid_micros), ..invoice }
}
