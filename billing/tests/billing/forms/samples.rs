//! One small invoice, with known amounts.

use chrono::NaiveDate;
use chrono_tz::Tz;
use clicktally_proto::money::{Currency, Micros};

use clicktally_forms::{Clicks, Invoice, InvoiceKind, Line, Party, TaxCategory, TaxRule};

fn day(day: u32) -> NaiveDate {
    NaiveDate::from_ymd_opt(2026, 12, day).unwrap()
}

pub(crate) fn line(billable: u64, price_micros: Micros) -> Line {
    Line {
        campaign_id: "7".to_owned(),
        name: "Spring".to_owned(),
        from: day(1),
        to: day(19),
        insertion_order: None,
        line_item: None,
        cause: None,
        clicks: Clicks { billable, ..Clicks::default() },
        price_micros,
    }
}

pub(crate) fn invoice() -> Invoice {
    let party = |name: &str, vat_id: &str| Party {
        name: name.to_owned(),
        street: "Main Street 1".to_owned(),
        city: "Berlin".to_owned(),
        postal_code: "10115".to_owned(),
        country: "DE".to_owned(),
        vat_id: Some(vat_id.to_owned()),
    };
    Invoice {
        kind: InvoiceKind::Invoice,
        number: "2026-00001".to_owned(),
        issued_on: day(20),
        due_on: day(31),
        from: day(1),
        to: day(19),
        time_zone: Tz::Europe__Berlin,
        currency: Currency::try_from("EUR".to_owned()).unwrap(),
        seller: party("Clicks & Co", "DE123456789"),
        buyer: party("Acme <Ltd>", "DE987654321"),
        account: "42".to_owned(),
        corrects: None,
        credited_before: Default::default(),
        tax: TaxRule { category: TaxCategory::Standard, rate_basis_points: 1_900 },
        lines: vec![line(4_001, 250_000)],
        evidence: None,
        decimals: None,
        payment: None,
        buyer_reference: None,
        adjustments: Vec::new(),
        prepaid_micros: None,
    }
}
