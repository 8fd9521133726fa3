//! The invoice that a person reads, as PDF/A-3. The electronic invoice is attached to it.

mod fonts;
mod sheet;

use chrono::{Datelike, NaiveDate};
use clicktally_proto::money::Micros;
use krilla::configure::{Archival, ConfigurationBuilder};
use krilla::embed::{AssociationKind, EmbeddedFile, MimeType};
use krilla::metadata::{DateTime, Metadata};
use krilla::{Document, SerializeSettings};
use thiserror::Error;

pub use fonts::{Fonts, NotAFont};
use sheet::{LEFT, RIGHT, Sheet, Style};

use crate::invoice::{Invoice, InvoiceKind, Line, Party, TaxCategory};
use crate::totals::{Totals, price};

#[derive(Debug, Error)]
#[error("the invoice cannot be drawn: {0}")]
pub struct PdfError(String);

const TEXT: Style = Style::plain(9.0);
const SMALL: Style = Style::grey(7.5);
const DETAILS: f32 = 330.0;

/// Where the numbers of a line end.
const NUMBERS: [(&str, f32); 6] = [
    ("Measured", 286.0),
    ("Duplicates", 335.0),
    ("Invalid", 378.0),
    ("Billable", 429.0),
    ("Price", 478.0),
    ("Amount", RIGHT),
];
const NAME_WIDTH: f32 = 185.0;

/// `electronic` is the same invoice as [`crate::ubl`] writes it. The same input gives the same bytes.
///
/// # Errors
/// [`PdfError`] if a field has no place in the format.
pub fn write(invoice: &Invoice, totals: &Totals, fonts: &Fonts, electronic: Vec<u8>) -> Result<Vec<u8>, PdfError> {
    let archival = ConfigurationBuilder::new().with_archival_validator(Archival::A3_B).finish();
    let configuration = archival.map_err(|error| PdfError(format!("{error:?}")))?;
    let mut document = Document::new_with(SerializeSettings { configuration, ..SerializeSettings::default() });
    let issued = date_time(invoice.issued_on);
    let title = format!("{} {}", kind_name(invoice.kind), invoice.number);
    document.set_metadata(
        Metadata::new()
            .title(title.clone())
            .authors(vec![invoice.seller.name.clone()])
            .language("en".to_owned())
            .document_id(invoice.number.clone())
            .creation_date(issued),
    );
    let attached = document.embed_file(EmbeddedFile {
        path: "invoice.xml".to_owned(),
        mime_type: MimeType::new("application/xml"),
        description: Some("The same invoice in the format UBL 2.1, as EN 16931 wants it".to_owned()),
        association_kind: AssociationKind::Alternative,
        data: electronic.into(),
        modification_date: Some(issued),
        compress: None,
        location: None,
    });
    assert!(attached.is_some(), "one file of each name is attached");
    let mut sheet = Sheet::new(fonts);
    let page = Page { invoice, totals };
    page.head(&mut sheet);
    page.lines(&mut sheet);
    page.sums(&mut sheet);
    page.evidence(&mut sheet);
    sheet.draw(&mut document, &title);
    document.finish().map_err(|error| PdfError(format!("{error:?}")))
}

struct Page<'a> {
    invoice: &'a Invoice,
    totals: &'a Totals,
}

impl Page<'_> {
    fn head(&self, sheet: &mut Sheet<'_>) {
        let invoice = self.invoice;
        let name = Style::bold(15.0);
        sheet.right(RIGHT, kind_name(invoice.kind), Style::grey(15.0));
        for line in sheet.wrap(&invoice.seller.name, DETAILS - LEFT, name) {
            sheet.left(LEFT, &line, name);
            sheet.y += name.leading();
        }
        sheet.left(LEFT, &address(&invoice.seller).join(" · "), SMALL);
        sheet.y += 40.0;

        let top = sheet.y;
        sheet.left(LEFT, "Billed to", SMALL);
        sheet.y += SMALL.leading();
        let buyer = std::iter::once(invoice.buyer.name.clone()).chain(address(&invoice.buyer));
        for (number, part) in buyer.enumerate() {
            let style = if number == 0 { Style::bold(9.0) } else { TEXT };
            for line in sheet.wrap(&part, DETAILS - LEFT - 20.0, style) {
                sheet.left(LEFT, &line, style);
                sheet.y += style.leading();
            }
        }
        let bottom = sheet.y;
        sheet.y = top;
        let period = format!("{} – {}", day(invoice.from), day(invoice.to));
        let details = [
            ("Number", Some(invoice.number.clone())),
            ("Corrects", invoice.corrects.clone()),
            ("Issued", Some(day(invoice.issued_on))),
            ("Period", Some(period)),
            ("Time zone", Some(invoice.time_zone.to_string())),
            ("Account", Some(invoice.account.clone())),
        ];
        for (label, detail) in details {
            let Some(detail) = detail else { continue };
            sheet.left(DETAILS, label, Style::grey(9.0));
            sheet.right(RIGHT, &detail, TEXT);
            sheet.y += TEXT.leading();
        }
        sheet.y = sheet.y.max(bottom) + 24.0;

        let total = format!("{} {}", invoice.currency, grouped(&self.totals.written(self.totals.payable)));
        let due = match invoice.kind {
            InvoiceKind::Invoice => format!("{total} due on {}", day(invoice.due_on)),
            InvoiceKind::CreditNote => format!("{total} in your favour"),
        };
        let style = Style::bold(13.0);
        sheet.left(LEFT, &due, style);
        sheet.y += style.leading() + 16.0;
    }

    fn headings(sheet: &mut Sheet<'_>) {
        sheet.left(LEFT, "Clicks of", SMALL);
        NUMBERS.iter().for_each(|(heading, x)| sheet.right(*x, heading, SMALL));
        sheet.y += SMALL.leading() + 3.0;
        sheet.rule(LEFT, RIGHT, true);
        sheet.y += 6.0;
    }

    fn lines(&self, sheet: &mut Sheet<'_>) {
        Page::headings(sheet);
        for (line, amount) in self.invoice.lines.iter().zip(&self.totals.lines) {
            let names = sheet.wrap(&line.name, NAME_WIDTH, TEXT);
            let remarks: Vec<String> =
                self.remarks(line).iter().flat_map(|remark| sheet.wrap(remark, NAME_WIDTH, SMALL)).collect();
            let height = names.len() as f32 * TEXT.leading() + remarks.len() as f32 * SMALL.leading() + 10.0;
            if !sheet.has_room(height) {
                sheet.begin_page();
                Page::headings(sheet);
            }
            let clicks = line.clicks;
            let counts = [clicks.gross(), clicks.duplicates, clicks.invalid(), clicks.billable];
            let money = [short_price(line.price_micros), self.totals.written(*amount)];
            let cells = counts.iter().map(u64::to_string).chain(money);
            NUMBERS.iter().zip(cells).for_each(|((_, x), cell)| sheet.right(*x, &grouped(&cell), TEXT));
            for (text, style) in names.iter().map(|name| (name, TEXT)).chain(remarks.iter().map(|text| (text, SMALL))) {
                sheet.left(LEFT, text, style);
                sheet.y += style.leading();
            }
            sheet.y += 5.0;
            sheet.rule(LEFT, RIGHT, false);
            sheet.y += 5.0;
        }
    }

    /// What stands under the name of a line.
    fn remarks(&self, line: &Line) -> Vec<String> {
        let mut remarks = Vec::new();
        let references: Vec<&str> =
            [&line.insertion_order, &line.line_item].into_iter().flatten().map(|s| &**s).collect();
        if !references.is_empty() {
            remarks.push(references.join(" · "));
        }
        if (line.from, line.to) != (self.invoice.from, self.invoice.to) {
            remarks.push(format!("{} – {}", day(line.from), day(line.to)));
        }
        remarks.extend(line.cause.clone());
        remarks
    }

    fn sums(&self, sheet: &mut Sheet<'_>) {
        let tax = self.invoice.tax;
        let rate = f64::from(tax.rate_basis_points) / 100.0;
        let tax_label = match tax.category {
            TaxCategory::Standard => format!("VAT {rate} %"),
            TaxCategory::ReverseCharge => "VAT: reverse charge".to_owned(),
            TaxCategory::Exempt => "Exempt from VAT".to_owned(),
            TaxCategory::Export => "VAT: export outside the EU".to_owned(),
            TaxCategory::OutOfScope => "Not subject to VAT".to_owned(),
        };
        let total_label = format!("Total in {}", self.invoice.currency);
        let sums = [
            ("Sum of the lines".to_owned(), self.totals.net, TEXT),
            (tax_label, self.totals.tax, TEXT),
            (total_label, self.totals.payable, Style::bold(10.0)),
        ];
        if !sheet.has_room(70.0) {
            sheet.begin_page();
        }
        sheet.y += 6.0;
        for (label, amount, style) in sums {
            sheet.left(DETAILS, &label, style);
            sheet.right(RIGHT, &grouped(&self.totals.written(amount)), style);
            sheet.y += style.leading() + 3.0;
        }
    }

    fn evidence(&self, sheet: &mut Sheet<'_>) {
        let mut notes = vec![
            "Measured clicks are all that arrived. Duplicates and invalid clicks, such as those of robots, are not billed."
                .to_owned(),
        ];
        if let Some(evidence) = &self.invoice.evidence {
            notes.push(format!("Counted by edition {} of the rules of billing.", evidence.methodology));
            notes.extend(evidence.merkle_root.iter().map(|root| format!("Merkle root of the signed books: {root}")));
        }
        if !sheet.has_room(24.0 + notes.len() as f32 * SMALL.leading()) {
            sheet.begin_page();
        }
        sheet.y += 24.0;
        for note in notes {
            for line in sheet.wrap(&note, RIGHT - LEFT, SMALL) {
                sheet.left(LEFT, &line, SMALL);
                sheet.y += SMALL.leading();
            }
        }
    }
}

fn kind_name(kind: InvoiceKind) -> &'static str {
    match kind {
        InvoiceKind::Invoice => "Invoice",
        InvoiceKind::CreditNote => "Credit note",
    }
}

fn address(party: &Party) -> Vec<String> {
    let city = format!("{} {}", party.postal_code, party.city).trim().to_owned();
    let parts = [party.street.clone(), city, party.country.clone()];
    let vat_id = party.vat_id.iter().map(|id| format!("VAT {id}"));
    parts.into_iter().filter(|part| !part.is_empty()).chain(vat_id).collect()
}

fn day(date: NaiveDate) -> String {
    date.format("%-d %B %Y").to_string()
}

fn date_time(date: NaiveDate) -> DateTime {
    let small = |part: u32| u8::try_from(part).expect("months and days are small");
    let year = u16::try_from(date.year()).unwrap_or(u16::MAX);
    DateTime::new(year).month(small(date.month())).day(small(date.day())).hour(0).minute(0).second(0).utc_offset_hour(0)
}

/// With commas between thousands.
fn grouped(number: &str) -> String {
    let (whole, rest) = number.split_at(number.find('.').unwrap_or(number.len()));
    let count = whole.len();
    let digits = whole.chars().enumerate().flat_map(|(place, digit)| {
        let is_group = place > 0 && (count - place).is_multiple_of(3);
        is_group.then_some(',').into_iter().chain([digit])
    });
    digits.chain(rest.chars()).collect()
}

/// Without zeros at its end, but with two decimals at least.
fn short_price(micros: Micros) -> String {
    let price = price(micros);
    let zeros = price.bytes().rev().take(4).take_while(|digit| *digit == b'0').count();
    price[..price.len() - zeros].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_for_people() {
        for (number, expected) in [("0", "0"), ("999", "999"), ("1000.50", "1,000.50"), ("1234567", "1,234,567")] {
            assert_eq!(grouped(number), expected);
        }
        assert_eq!([250_000, 3_333, 1_000_000].map(short_price), ["0.25", "0.003333", "1.00"]);
    }
}
