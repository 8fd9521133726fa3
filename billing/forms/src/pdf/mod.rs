//! The invoice that a person reads, as PDF/A-3. The electronic invoice is attached to it.

mod font_file;
mod fonts;
mod sheet;
mod typesetter;

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{Datelike, NaiveDate};
use krilla::configure::{Archival, ConfigurationBuilder};
use krilla::embed::{AssociationKind, EmbeddedFile, MimeType};
use krilla::metadata::{DateTime, Metadata};
use krilla::{Document, SerializeSettings};
use thiserror::Error;

pub use font_file::FontError;
pub use fonts::Fonts;
use sheet::{Cell, Column, LEFT, RIGHT, Sheet, Style, height};
use typesetter::{Typesetter, joined};

use crate::invoice::{Invoice, InvoiceKind, Line, Party, TaxCategory};
use crate::item::{Item, items};
use crate::totals::{Totals, in_units};

#[derive(Debug, Error)]
#[error("the invoice cannot be drawn: {0}")]
pub struct PdfError(String);

pub struct Pdf {
    pub bytes: Vec<u8>,
    /// The characters that no font has. The document shows their code points, and a note that explains them.
    pub missing: BTreeSet<char>,
}

const TEXT: Style = Style::plain(9.0);
const LABEL: Style = Style::grey(9.0);
const SMALL: Style = Style::grey(7.5);
const DETAILS: f32 = 330.0;
const LABEL_WIDTH: f32 = 75.0;
const WHOLE_WIDTH: Column = Column::Left(LEFT..RIGHT);

/// The columns of a line.
const NAME: Column = Column::Left(LEFT..233.0);
const NUMBERS: [(&str, Range<f32>); 6] = [
    ("Measured", 239.0..286.0),
    ("Duplicates", 292.0..335.0),
    ("Invalid", 341.0..378.0),
    ("Billable", 384.0..429.0),
    ("Price", 435.0..478.0),
    ("Amount", 484.0..RIGHT),
];

/// `electronic` is the same invoice as [`crate::ubl`] writes it. The same input and fonts give the same bytes.
///
/// # Errors
/// [`PdfError`] if a field has no place in the format.
pub fn write(invoice: &Invoice, totals: &Totals, fonts: &Fonts, electronic: Vec<u8>) -> Result<Pdf, PdfError> {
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
    let mut sheet = Sheet::new(Typesetter::new(fonts, &invoice.buyer.country));
    let page = Page { invoice, totals };
    page.head(&mut sheet);
    page.lines(&mut sheet);
    page.sums(&mut sheet);
    page.payment(&mut sheet);
    page.notes(&mut sheet);
    let missing = sheet.missing().clone();
    sheet.draw(&mut document, &title);
    Ok(Pdf { bytes: document.finish().map_err(|error| PdfError(format!("{error:?}")))?, missing })
}

struct Page<'a> {
    invoice: &'a Invoice,
    totals: &'a Totals,
}

impl Page<'_> {
    fn head(&self, sheet: &mut Sheet<'_>) {
        let invoice = self.invoice;
        sheet.write_beside([
            (Column::Left(LEFT..RIGHT - 120.0), &invoice.seller.name, Style::bold(15.0)),
            (Column::Right(RIGHT - 100.0..RIGHT), kind_name(invoice.kind), Style::grey(15.0)),
        ]);
        sheet.write(WHOLE_WIDTH, &[(joined(&address(&invoice.seller)), SMALL)]);
        sheet.skip(30.0);

        let top = sheet.position;
        let mut buyer = vec![("Billed to".to_owned(), SMALL), (invoice.buyer.name.clone(), Style::bold(9.0))];
        buyer.extend(address(&invoice.buyer).into_iter().map(|part| (part, TEXT)));
        sheet.write(Column::Left(LEFT..DETAILS - 20.0), &buyer);
        let bottom = std::mem::replace(&mut sheet.position, top);
        let period = format!("{} – {}", day(invoice.from), day(invoice.to));
        let details = [
            ("Number", Some(invoice.number.clone())),
            ("Corrects", invoice.corrects.clone()),
            ("Issued", Some(day(invoice.issued_on))),
            ("Period", Some(period)),
            ("Time zone", Some(invoice.time_zone.to_string())),
            ("Account", Some(invoice.account.clone())),
            ("Your reference", invoice.buyer_reference.clone()),
        ];
        for (label, detail) in details {
            let Some(detail) = detail.filter(|detail| !detail.is_empty()) else { continue };
            // A period may need all the room that its short label leaves.
            let edge = DETAILS + if label == "Period" { LABEL_WIDTH / 2.0 } else { LABEL_WIDTH };
            sheet.write_beside([
                (Column::Left(DETAILS..edge), label, LABEL),
                (Column::Right(edge..RIGHT), &detail, TEXT),
            ]);
        }
        sheet.skip_to(bottom);
        sheet.skip(24.0);

        let total = format!("{} {}", invoice.currency, grouped(&self.totals.written(self.totals.due())));
        let due = match invoice.kind {
            InvoiceKind::Invoice if self.is_settled() => "Paid in full: nothing is due".to_owned(),
            InvoiceKind::Invoice => format!("{total} due on {}", day(invoice.due_on)),
            InvoiceKind::CreditNote => format!("{total} in your favour"),
        };
        sheet.write(WHOLE_WIDTH, &[(due, Style::bold(13.0))]);
        sheet.skip(16.0);
    }

    fn is_settled(&self) -> bool {
        self.invoice.prepaid_micros.is_some() && self.totals.due() == 0
    }

    fn headings(sheet: &mut Sheet<'_>, item: Item<'_>) {
        let (first, numbers) =
            if item.line().is_some() { ("Clicks of", &NUMBERS[..]) } else { ("Adjustments", &NUMBERS[5..]) };
        let mut cells = vec![sheet.cell(NAME, &[(first, SMALL)])];
        cells.extend(
            numbers.iter().cloned().map(|(heading, edges)| sheet.cell(Column::Number(edges), &[(heading, SMALL)])),
        );
        sheet.row(cells);
        sheet.skip(3.0);
        sheet.rule(true);
        sheet.skip(6.0);
    }

    fn lines(&self, sheet: &mut Sheet<'_>) {
        for (place, (item, amount)) in items(self.invoice, self.totals).enumerate() {
            let mut cells = match item {
                Item::Clicks(line) => self.clicks(sheet, line),
                Item::Adjustment(adjustment) => {
                    vec![sheet.cell(Column::Left(LEFT..478.0), &[(&adjustment.text, TEXT)])]
                }
            };
            let amount = grouped(&self.totals.written(amount));
            cells.push(sheet.cell(Column::Number(NUMBERS[5].1.clone()), &[(amount, TEXT)]));
            let begins_table = place == 0 || place == self.invoice.lines.len();
            if begins_table && place > 0 {
                sheet.skip(10.0);
            }
            let headings_height = if begins_table { 20.0 } else { 0.0 };
            if sheet.make_room(headings_height + height(&cells) + 10.0) || begins_table {
                Page::headings(sheet, item);
            }
            sheet.row(cells);
            sheet.skip(5.0);
            sheet.rule(false);
            sheet.skip(5.0);
        }
    }

    /// The cells of a line, without its amount.
    fn clicks(&self, sheet: &mut Sheet<'_>, line: &Line) -> Vec<Cell> {
        let mut name = vec![(line.title(), TEXT)];
        name.extend(self.remarks(line).into_iter().map(|remark| (remark, SMALL)));
        let mut cells: Vec<Cell> = vec![sheet.cell(NAME, &name)];
        let clicks = line.clicks;
        let counts = [clicks.gross(), clicks.duplicates, clicks.invalid(), clicks.billable];
        let texts = counts.iter().map(u64::to_string).chain([in_units(line.price_micros)]);
        for ((_, edges), text) in NUMBERS.into_iter().zip(texts) {
            cells.push(sheet.cell(Column::Number(edges), &[(grouped(&text), TEXT)]));
        }
        cells
    }

    /// What stands under the name of a line.
    fn remarks(&self, line: &Line) -> Vec<String> {
        let mut remarks = Vec::new();
        let references: Vec<String> = [&line.insertion_order, &line.line_item].into_iter().flatten().cloned().collect();
        if !references.is_empty() {
            remarks.push(joined(&references));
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
        let mut sums = vec![
            ("Sum of the lines".to_owned(), self.totals.net, TEXT),
            (tax_label, self.totals.tax, TEXT),
            (total_label, self.totals.payable, Style::bold(10.0)),
        ];
        let is_prepaid = self.totals.prepaid > 0;
        if is_prepaid {
            sums.push(("Prepaid or credited".to_owned(), -self.totals.prepaid, TEXT));
            sums.push(("Left to pay".to_owned(), self.totals.due(), Style::bold(10.0)));
        }
        sheet.skip(6.0);
        sheet.make_room(if is_prepaid { 100.0 } else { 64.0 });
        let edge = RIGHT - 90.0;
        for (label, amount, style) in sums {
            let amount = grouped(&self.totals.written(amount));
            sheet.write_beside([
                (Column::Left(DETAILS..edge), &label, style),
                (Column::Number(edge..RIGHT), &amount, style),
            ]);
            sheet.skip(3.0);
        }
    }

    fn payment(&self, sheet: &mut Sheet<'_>) {
        let Some(payment) = self.invoice.payment.as_ref().filter(|_| !self.is_settled()) else { return };
        let is_transfer = self.invoice.kind == InvoiceKind::Invoice && !payment.iban.is_empty();
        let reference = if is_transfer { self.invoice.number.as_str() } else { "" };
        let iban = in_fours(&payment.iban);
        let mut account = vec![("IBAN", iban.as_str()), ("BIC", payment.bic.as_str()), ("Reference", reference)];
        account.retain(|(_, detail)| !detail.is_empty());
        if account.is_empty() && payment.text.is_empty() {
            return;
        }
        sheet.skip(18.0);
        sheet.make_room(80.0);
        sheet.write(WHOLE_WIDTH, &[("Payment", Style::bold(9.0)), (payment.text.as_str(), TEXT)]);
        let edge = LEFT + LABEL_WIDTH;
        for (label, detail) in account {
            sheet.write_beside([(Column::Left(LEFT..edge), label, LABEL), (Column::Left(edge..RIGHT), detail, TEXT)]);
        }
    }

    fn notes(&self, sheet: &mut Sheet<'_>) {
        let of_clicks = "Measured clicks are all that arrived. Duplicates and invalid clicks, such as those of robots, are not billed.";
        let mut notes = Vec::from_iter((!self.invoice.lines.is_empty()).then(|| of_clicks.to_owned()));
        if let Some(evidence) = &self.invoice.evidence {
            notes.push(format!("Counted by edition {} of the rules of billing.", evidence.methodology));
            notes.extend(evidence.merkle_root.iter().map(|root| format!("Merkle root of the signed books: {root}")));
            if evidence.merkle_root.is_some() && !self.invoice.adjustments.is_empty() {
                notes.push("The root covers the clicks, and not the adjustments.".to_owned());
            }
        }
        if !sheet.missing().is_empty() {
            notes
                .push("[U+…] stands for a character that no font has. The attached XML has the exact text.".to_owned());
        }
        let cell = [sheet.cell(WHOLE_WIDTH, &notes.iter().map(|note| (note, SMALL)).collect::<Vec<_>>())];
        sheet.skip(24.0);
        sheet.make_room(height(&cell));
        sheet.row(cell);
    }
}

/// An IBAN as it is printed (ISO 13616).
fn in_fours(iban: &str) -> String {
    let characters: Vec<char> = iban.chars().filter(|character| !character.is_whitespace()).collect();
    characters.chunks(4).map(String::from_iter).collect::<Vec<_>>().join(" ")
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

/// Inserts commas as thousands separators.
fn grouped(number: &str) -> String {
    if let Some(size) = number.strip_prefix('-') {
        return format!("-{}", grouped(size));
    }
    let (whole, rest) = number.split_at(number.find('.').unwrap_or(number.len()));
    let count = whole.len();
    let digits = whole.chars().enumerate().flat_map(|(place, digit)| {
        let is_group = place > 0 && (count - place).is_multiple_of(3);
        is_group.then_some(',').into_iter().chain([digit])
    });
    digits.chain(rest.chars()).collect()
}
