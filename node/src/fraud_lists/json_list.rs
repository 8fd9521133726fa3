//! Reads the address ranges that cloud providers publish as JSON. Each nests them in its own way, so the whole document
//! is searched: a list may hold ranges, and an object is a row whose keys are its header.

use anyhow::{Context, ensure};
use serde_json::{Deserializer, Value};

use super::address_columns::{AddressColumns, TakeRange, Title, is_address_like, range};

/// Azure's file, the largest of the providers', has about 5 MB.
pub(super) const JSON_BYTES_MAX: usize = 64 << 20;

/// The text may hold several documents, such as one in each line.
pub(super) fn read(text: &str, take: &mut TakeRange<'_>) -> anyhow::Result<()> {
    let mut is_empty = true;
    for document in Deserializer::from_str(text).into_iter() {
        search(&document.context("the JSON is damaged or incomplete: download it again")?, &mut |range, score| {
            is_empty = false;
            take(range, score)
        })?;
    }
    ensure!(!is_empty, "the JSON holds no IP address or range: check that it is the provider's list");
    Ok(())
}

/// The parser limits the depth.
fn search(value: &Value, take: &mut TakeRange<'_>) -> anyhow::Result<()> {
    match value {
        Value::Array(items) => {
            let has_ranges = items.iter().filter_map(Value::as_str).any(is_address_like);
            for (index, item) in items.iter().enumerate() {
                let taken = match item {
                    Value::String(text) if has_ranges => range(text.trim()).and_then(|range| take(range, None)),
                    // Such a row may be a first and a last address, or two addresses.
                    Value::Array(row) if is_pair(row) => Err(anyhow::anyhow!(
                        "ambiguous: a list in a list has two addresses: write FIRST-LAST, or the keys first and last"
                    )),
                    _ => search(item, take),
                };
                taken.with_context(|| format!("item {}", index + 1))?;
            }
        }
        Value::Object(fields) => {
            let cells = fields.iter().filter_map(|(key, value)| match value {
                Value::String(text) => Some((key.clone(), text.trim().to_owned())),
                Value::Number(number) => Some((key.clone(), number.to_string())),
                _ => None,
            });
            let (header, row): (Vec<String>, Vec<String>) = cells.unzip();
            let names_entry =
                |(key, value): (&String, &Value)| value.is_string() && Title::of(key) == Some(Title::Entry);
            if row.iter().any(|cell| is_address_like(cell)) || fields.iter().any(names_entry) {
                let (range, score) = AddressColumns::of(&header, &row).read(&row)?;
                let has_score = header.iter().any(|key| Title::of(key) == Some(Title::Score));
                take(range, score.filter(|_| has_score))?;
            }
            fields.values().try_for_each(|value| search(value, take))?;
        }
        _ => {}
    }
    Ok(())
}

fn is_pair(row: &[Value]) -> bool {
    let addresses = row.iter().filter_map(Value::as_str).filter(|text| text.parse::<std::net::IpAddr>().is_ok());
    addresses.count() == 2
}
