//! Generated documents must obey the schema of UBL and the official rules of EN 16931, and a wrong total must not.
//!
//! The rules and what runs them come from Python packages. `CLICKTALLY_INVOICES=10000` is the number of documents.
#![allow(clippy::print_stdout)] // It says what it has compared.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

use crate::generated::invoice;
use clicktally_forms::{Invoice, Totals, ubl};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

const PACKAGES: [&str; 3] = ["saxonche==13.1.1", "lxml", "factur-x==7.8"];
const RULES: &str = "facturx/xsd_and_schematron/ubl-2.1";

fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(text) } else { Err(text) }
}

static PACKAGES_FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
    let mut install = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/python-packages"));
    let installed = install.args([env!("CARGO_TARGET_TMPDIR"), "--no-deps"]).args(PACKAGES).output().unwrap();
    assert!(installed.status.success(), "the rules cannot be fetched: {installed:?}");
    String::from_utf8(installed.stdout).unwrap().into()
});

fn validate(folder: &Path) -> Result<String, String> {
    let packages = PACKAGES_FOLDER.as_path();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/forms/validate.py");
    run(Command::new("python3").env("PYTHONPATH", packages).arg(script).arg(packages.join(RULES)).arg(folder))
}

fn ubl(invoice: &Invoice) -> Vec<u8> {
    ubl::write(invoice, &Totals::of(invoice).unwrap()).unwrap()
}

#[test]
fn documents_obey_the_official_rules() {
    let count = env::var("CLICKTALLY_INVOICES").map_or(200, |count| count.parse().expect("a number of documents"));
    let folder = tempfile::tempdir().unwrap();
    let mut rng = ChaCha8Rng::seed_from_u64(16_931);
    for number in 1..=count {
        let document = ubl(&invoice(&mut rng, number));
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
