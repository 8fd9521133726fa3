//! The texts of a PDF, as Poppler reads them back. `CLICKTALLY_FORMS=FOLDER` keeps the files, to be looked at.
use std::process::Command;

use clicktally_forms::pdf::{self, Fonts, Pdf};
use clicktally_forms::{Invoice, InvoiceKind, Payment, Totals, ubl};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{generated, samples};

const HEBREW_FONT: &str = "/usr/share/fonts/truetype/noto/NotoSansHebrew-Regular.ttf";

/// One line for each name, and otherwise only Latin text.
fn invoice(number: &str, names: &[&str]) -> Invoice {
    let mut invoice = generated::invoice(&mut ChaCha8Rng::seed_from_u64(1), 1);
    (invoice.kind, invoice.corrects, invoice.number) = (InvoiceKind::Invoice, None, number.to_owned());
    (invoice.seller.name, invoice.buyer.name) = ("Seller".to_owned(), "Buyer".to_owned());
    invoice.lines = vec![invoice.lines[0].clone(); names.len()];
    invoice.lines.iter_mut().zip(names).for_each(|(line, name)| line.name = (*name).to_owned());
    invoice
}

fn draw(invoice: &Invoice, fonts: &Fonts) -> Pdf {
    let totals = Totals::of(invoice).unwrap();
    let drawn = pdf::write(invoice, &totals, fonts, ubl::write(invoice, &totals).unwrap()).unwrap();
    if let Ok(folder) = std::env::var("CLICKTALLY_FORMS") {
        std::fs::write(format!("{folder}/{}.pdf", invoice.number), &drawn.bytes).unwrap();
    }
    drawn
}

fn read(drawn: &Pdf, mode: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &drawn.bytes).unwrap();
    let output = Command::new("pdftotext").arg(mode).arg(file.path()).arg("-").output();
    let output = output.expect("pdftotext is in the package poppler-utils");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[derive(Debug)]
struct Word {
    page: usize,
    left: f32,
    right: f32,
    middle: f32,
    /// From left to right, whatever its direction.
    text: String,
}

fn words(drawn: &Pdf) -> Vec<Word> {
    let mut words = Vec::new();
    for (page, boxes) in read(drawn, "-bbox").split("<page ").enumerate() {
        for word in boxes.split("<word ").skip(1) {
            let edge = |place: usize| word.split('"').nth(place).unwrap().parse::<f32>().unwrap();
            let text = word.split(['>', '<']).nth(1).unwrap().to_owned();
            words.push(Word { page, left: edge(1), right: edge(5), middle: (edge(3) + edge(7)) / 2.0, text });
        }
    }
    words
}

#[test]
fn names_are_drawn_in_their_scripts() {
    let names = ["株式会社さくら", "شركة النور", "חברת אור", "Łódź Ελλάς Жук", "삼성전자", "भारत", "ไทย"];
    let mixed = ["חברת אור (2026) Ltd בע״מ", "Sale: عرض ٥٠٪ (للأطفال) 2026", "می\u{200c}خواهم", "क्षत्रिय தமிழ் e\u{301}"];
    let mut invoice = invoice("scripts", &[&names[..], &mixed].concat());
    (invoice.seller.name, invoice.buyer.name) = (names[0].to_owned(), names[1].to_owned());
    (invoice.seller.street, invoice.seller.city) = ("רחוב הרצל 12".to_owned(), "תל אביב".to_owned());
    let drawn = draw(&invoice, &Fonts::of_system());
    assert!(drawn.missing.is_empty(), "install fonts-noto-core and fonts-noto-cjk: {:?}", drawn.missing);
    // Poppler reverses what is written from right to left, so letters in the wrong order do not pass.
    let text = read(&drawn, "-layout");
    for word in names.iter().flat_map(|name| name.split(' ')) {
        assert!(text.contains(word), "{word} is not in {text}");
    }
    assert_eq!(drawn.bytes, draw(&invoice, &Fonts::of_system()).bytes);
}

#[test]
fn a_right_to_left_text_begins_at_the_right_and_its_letters_join() {
    let names = ["א first ב second", "a1 سسسس z1", "a2 س\u{200c}س\u{200c}س\u{200c}س z2"];
    let words = words(&draw(&invoice("directions", &names), &Fonts::of_system()));
    let left = |text: &str| words.iter().find(|word| word.text == text).unwrap().left;
    assert!(["second", "ב", "first", "א"].map(left).is_sorted(), "{words:?}");
    assert!(left("z1") + 5.0 < left("z2"), "joined letters are narrower: {words:?}");
}

#[test]
fn long_texts_stay_whole_on_the_page_and_apart() {
    let texts = [
        "Ж".repeat(200),
        "Жук and more ".repeat(20),
        "広告、さくら。".repeat(15),
        "חברת אור ".repeat(25),
        "شركة النور ".repeat(25),
    ];
    let longer_than_a_page = "Жук and more ".repeat(200);
    let names: Vec<&str> = texts.iter().chain([&longer_than_a_page]).map(String::as_str).collect();
    let mut invoice = invoice("long", &names);
    for (party, name) in [(&mut invoice.seller, &texts[1]), (&mut invoice.buyer, &texts[4])] {
        (party.name, party.street, party.city) = (name.clone(), texts[0].clone(), texts[2].clone());
    }
    (invoice.account, invoice.buyer_reference) = (texts[0].clone(), Some(texts[3].clone()));
    invoice.payment = Some(Payment { iban: String::new(), bic: String::new(), text: texts[1].clone() });
    let line = &mut invoice.lines[0];
    (line.clicks.billable, line.clicks.duplicates, line.price_micros) = (98_765_432_100, 12_345_678_900, 1_999_999);

    let words = words(&draw(&invoice, &Fonts::of_system()));
    let count = |letter: char| words.iter().map(|word| word.text.matches(letter).count()).sum::<usize>();
    assert_eq!(['Ж', '広', 'ח', 'ش'].map(count), [4 * 200 + 3 * 20 + 200, 3 * 15, 2 * 25, 2 * 25]);
    assert!(words.iter().any(|word| word.text == "98,765,432,100"), "a number is never wrapped");
    for (place, word) in words.iter().enumerate() {
        assert!(word.left > 47.0 && word.right < 548.0 && word.middle < 805.0, "{word:?} is in the margin");
        assert!(!word.text.starts_with(['、', '。']), "{word:?} begins a line with punctuation");
        let overlaps = |other: &&Word| {
            let shared = word.right.min(other.right) - word.left.max(other.left);
            other.page == word.page && (other.middle - word.middle).abs() < 6.0 && shared > 2.0
        };
        let other = words[..place].iter().find(overlaps);
        assert!(other.is_none(), "{word:?} overlaps {other:?}");
    }
}

#[test]
fn a_character_without_a_font_is_named_until_a_folder_has_one() {
    let invoice = invoice("missing", &["Shop א"]);
    let drawn = draw(&invoice, &Fonts::default());
    assert_eq!(Vec::from_iter(drawn.missing.clone()), ['א']);
    let text = read(&drawn, "-layout");
    assert!(text.contains("Shop [U+05D0]") && text.contains("that no font has"), "{text}");

    let folder = tempfile::tempdir().unwrap();
    let fonts = || Fonts::default().with_folder(folder.path());
    assert!(fonts().err().unwrap().to_string().contains("no font found"));
    std::fs::copy(HEBREW_FONT, folder.path().join("own.TTF")).unwrap();
    let text = read(&draw(&invoice, &fonts().unwrap()), "-layout");
    assert!(text.contains('א') && !text.contains("U+"), "{text}");
    std::fs::write(folder.path().join("broken.otf"), "text").unwrap();
    assert!(fonts().err().unwrap().to_string().contains("broken.otf: not a TrueType or OpenType font"));
}

#[test]
fn any_text_can_be_drawn() {
    let odd = ["", " ", "\u{200d}", "\u{202e}abc", "\u{301}", "a\u{2028}b\tc", "\u{feff}\u{e000}\u{10ffff}", "👩‍👩‍👧 ❤️"];
    let long = odd.map(|text| format!("{text} ").repeat(60));
    let names: Vec<&str> = odd.into_iter().chain(long.iter().map(String::as_str)).collect();
    let drawn = draw(&invoice("odd", &names), &Fonts::of_system());
    assert!(drawn.missing.contains(&'\u{10ffff}') && !drawn.missing.contains(&'\u{200d}'), "{:?}", drawn.missing);
}

#[test]
fn an_invoice_says_how_to_pay_it() {
    let mut invoice = invoice("payment", &["Spring"]);
    let (iban, bic) = ("DE89370400440532013000".to_owned(), "COBADEFFXXX".to_owned());
    invoice.payment = Some(Payment { iban, bic, text: "30 days net".to_owned() });
    invoice.buyer_reference = Some("PO-4711".to_owned());
    let text = |invoice: &Invoice| {
        read(&draw(invoice, &Fonts::default()), "-layout").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let payable = text(&invoice);
    let payment = "Payment 30 days net IBAN DE89 3704 0044 0532 0130 00 BIC COBADEFFXXX Reference payment";
    assert!(payable.contains(payment) && payable.contains("Your reference PO-4711"), "{payable}");
    (invoice.payment, invoice.buyer_reference, invoice.number) = (None, None, "plain".to_owned());
    let plain = text(&invoice);
    assert!(!plain.contains("Payment") && !plain.contains("Your reference"), "{plain}");
}

#[test]
fn numbers_are_written_for_people() {
    let lines = [(4_002, 250_000), (999, 3_333), (1_234_567, 1_000_000)];
    let lines = lines.map(|(clicks, price_micros)| samples::line(clicks, price_micros)).into();
    let text = read(&draw(&Invoice { lines, ..samples::invoice() }, &Fonts::default()), "-layout");
    for expected in ["0", "999", "1,000.50", "1,234,567", "0.25", "0.003333", "1.00"] {
        assert!(text.split_whitespace().any(|word| word == expected), "{expected} in\n{text}");
    }
}
