//! The files as which an invoice is downloaded.

use std::io;

use clicktally_forms::pdf::{self, Fonts};
use clicktally_forms::{Invoice, Totals, focus, lines_csv, ubl};

pub(super) struct Form {
    pub ending: &'static str,
    pub content_type: &'static str,
    pub write: fn(&Invoice, &Totals, &Fonts) -> io::Result<Vec<u8>>,
}

const CSV: &str = "text/csv; charset=utf-8";

pub(super) static FORMS: [Form; 4] = [
    Form { ending: "pdf", content_type: "application/pdf", write: draw },
    Form { ending: "xml", content_type: "application/xml", write: |invoice, totals, _| ubl::write(invoice, totals) },
    Form { ending: "csv", content_type: CSV, write: |invoice, totals, _| lines_csv::write(invoice, totals) },
    Form { ending: "focus.csv", content_type: CSV, write: |invoice, totals, _| focus::write(invoice, totals) },
];

fn draw(invoice: &Invoice, totals: &Totals, fonts: &Fonts) -> io::Result<Vec<u8>> {
    let drawn = pdf::write(invoice, totals, fonts, ubl::write(invoice, totals)?).map_err(io::Error::other)?;
    if let Some(first) = drawn.missing.first() {
        tracing::warn!(
            invoice = %invoice.number,
            characters = drawn.missing.len(),
            first = %format!("U+{:04X}", u32::from(*first)),
            "the PDF shows code points for characters that no font has; install a font or set [invoices] font_folder, then restart the node"
        );
    }
    Ok(drawn.bytes)
}
