//! `proto/schema/classes.txt` marks every stored field as personal, pseudonymous or plain.

use std::collections::BTreeSet;

use clicktally_archive_file::touches::TOUCH_COLUMNS;
use clicktally_archive_file::{conversion_schema, schema, verdict_schema};
use clicktally_attribution::conversion::Conversion;
use clicktally_privacy::strip::strip;
use clicktally_proto::click::record::Click;
use serde_json::Value;

use crate::environment::Environment;

const SCHEMAS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/schema");
/// The messages that only pack the fields of `Click`.
const PACKED_FORMS: [&str; 3] = ["ClickBatch", "ClickColumns", "ByteColumn"];
const COLUMNS: &str = "SELECT nspname || '.' || relname || '.' || attname
    FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'm') AND NOT relispartition AND attnum > 0 AND NOT attisdropped
        AND nspname NOT IN ('pg_catalog', 'information_schema', 'public')";

/// The fields of a class, as `STORE.FIELD`.
fn marked(class: &str) -> Vec<String> {
    let text = std::fs::read_to_string(format!("{SCHEMAS}/classes.txt")).unwrap();
    let mut marked = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((stores, fields)) = line.split_once(&format!(" {class}: ")) else { continue };
        for store in stores.split(' ') {
            marked.extend(fields.split(' ').map(|field| format!("{store}.{field}")));
        }
    }
    marked
}

fn fields_of_records() -> Vec<String> {
    let mut fields = Vec::new();
    for path in std::fs::read_dir(SCHEMAS).unwrap().map(|entry| entry.unwrap().path()) {
        // Budget checks are not stored.
        if path.extension().is_none_or(|kind| kind != "proto") || path.ends_with("budget.proto") {
            continue;
        }
        let (text, mut message) = (std::fs::read_to_string(path).unwrap(), None);
        for line in text.lines() {
            match line.split("//").next().unwrap().split_whitespace().collect::<Vec<_>>()[..] {
                ["message", name, "{"] => message = Some(name).filter(|name| !PACKED_FORMS.contains(name)),
                [.., _, field, "=", _] => fields.extend(message.map(|message| format!("{message}.{field}"))),
                _ => {}
            }
        }
    }
    fields
}

pub(crate) async fn every_stored_field_has_one_class(environment: &Environment) {
    let world = environment.world().await;
    let columns: Vec<String> = sqlx::query_scalar(COLUMNS).fetch_all(&world.pool).await.unwrap();
    let mut stored: BTreeSet<String> = columns.into_iter().chain(fields_of_records()).collect();
    let conversion = serde_json::to_value(Conversion::default()).unwrap();
    stored.extend(conversion.as_object().unwrap().keys().map(|field| format!("Conversion.{field}")));
    for (store, schema) in [
        ("archive.clicks", schema()),
        ("archive.verdicts", verdict_schema()),
        ("archive.conversions", conversion_schema()),
    ] {
        stored.extend(schema.fields().iter().map(|field| format!("{store}.{}", field.name())));
    }
    stored.extend(TOUCH_COLUMNS.map(|column| format!("archive.touches.{column}")));
    for field in ["personal", "pseudonymous", "plain"].into_iter().flat_map(marked) {
        assert!(stored.remove(&field), "proto/schema/classes.txt has {field} twice, or it is not stored");
    }
    assert!(stored.is_empty(), "give these fields a class in proto/schema/classes.txt: {stored:?}");

    // A click without consent loses exactly its personal fields. JSON has all but `attributes`.
    let mut planted = serde_json::to_value(Click::default()).unwrap();
    for value in planted.as_object_mut().unwrap().values_mut() {
        *value = match value {
            Value::String(_) => "x".into(),
            Value::Array(_) => vec![1].into(),
            _ => 1.into(),
        };
    }
    let mut click = Click { attributes: r#"{"x":1}"#.to_owned(), ..serde_json::from_value(planted.clone()).unwrap() };
    strip(&mut click);
    let (stripped, personal) = (serde_json::to_value(&click).unwrap(), marked("personal"));
    assert_eq!(click.attributes, "");
    for (field, value) in planted.as_object().unwrap() {
        assert_eq!(stripped[field] != *value, personal.contains(&format!("Click.{field}")), "{field}");
    }
}
