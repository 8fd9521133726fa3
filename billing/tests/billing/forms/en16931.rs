//! Generated documents must obey the schema of UBL and the official rules of EN 16931, and a wrong total must not.
//!
//! Every listed country and currency is in a document. `CLICKTALLY_INVOICES=10000` is the number of documents. The live
//! test `valid_invoices` makes its documents through the catalogue and the settings.
#![allow(clippy::print_stdout)] // It says what it has compared.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use super::generated::invoice;
use clicktally_forms::{Invoice, Totals, codes, ubl};
use clicktally_proto::money::Currency;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

fn validate(folder: &Path) -> Result<String, String> {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/billing/forms/validate"));
    let output = command.arg(env!("CARGO_TARGET_TMPDIR")).arg(folder).output().unwrap();
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn ubl(invoice: &Invoice) -> Vec<u8> {
    ubl::write(invoice, &Totals::of(invoice).unwrap()).unwrap()
}

#[test]
fn documents_obey_the_official_rules() {
    let (countries, currencies): (Vec<_>, Vec<_>) = (codes::countries().collect(), codes::currencies().collect());
    let count =
        env::var("CLICKTALLY_INVOICES").map_or(countries.len(), |count| count.parse().expect("a number of documents"));
    let folder = tempfile::tempdir().unwrap();
    let mut rng = ChaCha8Rng::seed_from_u64(16_931);
    for (number, (country, currency)) in (1..).zip(countries.iter().cycle().zip(currencies.iter().cycle())).take(count)
    {
        let mut invoice = invoice(&mut rng, number);
        invoice.buyer.country = (*country).to_owned();
        invoice.currency = Currency::try_from((*currency).to_owned()).unwrap();
        invoice.decimals = Some(codes::check_currency(invoice.currency).unwrap());
        let document = ubl(&invoice);
        fs::write(folder.path().join(format!("{number:05}.xml")), document).unwrap();
    }
    let report = validate(folder.path()).unwrap_or_else(|report| panic!("{report}"));
    println!("{report}");
}

#[test]
fn a_wrong_total_breaks_the_official_rules() {
    let folder = tempfile::tempdir().unwrap();
    let document = ubl(&invoice(&mut ChaCha8Rng::seed_from_u64(1), 1));
    let document = String::from_utf8(document).unwrap();
    let (before, after) = document.split_once("<cbc:TaxExclusiveAmount").unwrap();
    let wrong = format!("{before}<cbc:TaxExclusiveAmount{}", after.replacen('>', ">9", 1));
    fs::write(folder.path().join("wrong.xml"), wrong).unwrap();
    let report = validate(folder.path()).unwrap_err();
    assert!(report.contains("BR-CO-13"), "{report}");
}
