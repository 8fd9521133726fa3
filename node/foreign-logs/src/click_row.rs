//! What a row must hold to be a click, by the rules that capture has.

use clicktally_fraud_marks::sender::last_public_address;
use clicktally_proto::click::consent::consent_word;
use clicktally_proto::click::invalid_traffic::storable_agent;
use clicktally_proto::click::publisher::shortened;
use clicktally_proto::click::shared_id::holds_macro;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::counts::dimensions::OTHER;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, ID_MAX, LABEL_BYTES_MAX, USER_AGENT_BYTES_MAX};
use clicktally_proto::money::Micros;
use clicktally_proto::text::decimal::{Finer, parse_scaled};
use sha2::{Digest, Sha256};

use crate::columns::Columns;
use crate::fields::{FieldValue, Fields};
use crate::header::is_same_name;
use crate::skip::{FieldFault, Shown, SkipReason};
use crate::text::TextEncoding;
use crate::time_format::TimeFault;
use crate::time_rules::TimeRules;
use crate::total_label::TotalLabel;
use clicktally_proto::text::cell;

/// Bytes of the hash that names a row. The log's click id keeps fewer.
const ROW_HASH_BYTES: usize = 16;

/// A click as its log tells it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClickRow {
    pub line: u64,
    pub time_ms: UnixMillis,
    pub ad: TextId,
    /// `None` if the row names none.
    pub campaign: Option<TextId>,
    /// The log's own id, or one made of the row's line and bytes.
    pub event_id: String,
    pub has_own_event_id: bool,
    pub user_agent: String,
    /// Empty if the row names none, or something that is no address, such as a host name.
    pub ip_address: String,
    pub is_address_left_out: bool,
    /// The optional fields whose values cannot be used.
    pub dropped: Vec<(&'static str, Unusable)>,
    pub country: String,
    pub region: String,
    pub device_type: String,
    pub ad_format: String,
    pub user_id: String,
    /// Informative, and 0 if the row names none.
    pub cost_per_click_micros: Micros,
    /// Not verified yet. It may hold a signed price.
    pub impression_token: String,
    pub publisher: String,
    /// As the log writes it, or `null` if the field is there without a text. Empty if the row has no such field. Capture
    /// decides what it means.
    pub consent: String,
    /// `None` if the row has no label, or [`Columns::label`] asks for none.
    pub is_labelled_invalid: Option<bool>,
}

/// How the fields of a row are read.
#[derive(Debug, Clone, Default)]
pub struct ClickRules {
    pub times: TimeRules,
    pub encoding: TextEncoding,
    /// Added to every ad id, which must be a number then.
    pub ad_id_offset: u64,
    /// Part of the identity of rows without an `event_id`: with another name, the same rows are other clicks.
    pub run_id: String,
    /// A request that seems to be cut is a click all the same.
    pub accepts_cut: bool,
}

/// The fields of one row under our names.
pub struct NamedFields<'a, 'b> {
    pub columns: &'a Columns,
    pub fields: &'a Fields<'b>,
}

impl ClickRules {
    /// `bytes` is the whole row before it was decoded, which its identity comes from.
    pub fn click(&self, line: u64, bytes: &[u8], named: &NamedFields<'_, '_>) -> Result<ClickRow, SkipReason> {
        let ad = self.ad(named)?.ok_or(SkipReason::Missing("ad_id"))?;
        let (time_ms, campaign) = (self.time(named)?, named.id("campaign_id")?);
        let mut optional = Optional { named, dropped: Vec::new() };
        let mut event_id = self.encoding.event_id(named.text("event_id", EVENT_ID_BYTES_MAX)?, bytes);
        // All rows with this id would be copies of one click.
        if holds_macro(event_id.as_bytes()) {
            optional.dropped.push(("event_id", Unusable::Macro));
            event_id.clear();
        }
        let ip_address = optional.address();
        let consent = named.consent();
        if !consent.is_empty() && consent_word(&consent).is_none() {
            optional.dropped.push(("consent", Unusable::NoAnswer));
        }
        Ok(ClickRow {
            line,
            time_ms,
            ad,
            campaign,
            has_own_event_id: !event_id.is_empty(),
            event_id: if event_id.is_empty() { row_event_id(&self.run_id, line, bytes) } else { event_id },
            is_address_left_out: optional.dropped.contains(&("ip_address", Unusable::Invalid)),
            ip_address,
            user_agent: optional.agent(),
            country: optional.text("country"),
            device_type: optional.text("device_type"),
            region: optional.label_or_other("region"),
            ad_format: optional.label_or_other("ad_format"),
            publisher: shortened(optional.text("publisher").into()).into_owned(),
            consent,
            user_id: optional.text("user_id"),
            cost_per_click_micros: optional.price("cost_per_click"),
            impression_token: optional.text("impression_token").trim().to_owned(),
            is_labelled_invalid: named.label()?,
            dropped: optional.dropped,
        })
    }

    fn time(&self, named: &NamedFields<'_, '_>) -> Result<UnixMillis, SkipReason> {
        let text = match named.value("timestamp") {
            FieldValue::Absent => return Err(SkipReason::Missing("timestamp")),
            FieldValue::Fault(fault) => return Err(named.refused("timestamp", fault.clone())),
            FieldValue::Float(text) => text.as_bytes(),
            FieldValue::Bytes(bytes) => bytes,
        };
        let written = str::from_utf8(text).unwrap_or_default();
        let hour = || named.text("hour", LABEL_BYTES_MAX).ok().filter(|hour| !hour.is_empty());
        // A click may happen at midnight, and a log may use the name of the hour for something else.
        let read = (!self.times.has_date_column).then(|| self.times.time_ms(written, None));
        let read = read.filter(|read| *read != Err(TimeFault::DateAlone));
        let read = read.unwrap_or_else(|| self.times.time_ms(written, hour().as_deref()));
        read.map_err(|fault| match TotalLabel::of(text).or(TotalLabel::of(hour().unwrap_or_default().as_bytes())) {
            Some(_) => SkipReason::Total,
            None => named.refused("timestamp", FieldFault::Time(Shown::of(text), fault)),
        })
    }

    fn ad(&self, named: &NamedFields<'_, '_>) -> Result<Option<TextId>, SkipReason> {
        let Some(ad) = named.id("ad_id")? else { return Ok(named.columns.ad.clone()) };
        if named.columns.ad.is_some() {
            return Err(named.refused("ad_id", FieldFault::BesideOption));
        }
        if self.ad_id_offset == 0 {
            return Ok(Some(ad));
        }
        let number = ad.written().parse::<u64>().ok().and_then(|number| number.checked_add(self.ad_id_offset));
        let moved = number.filter(|number| *number <= ID_MAX).and_then(|number| TextId::of(number.to_string()).ok());
        let out = || named.refused("ad_id", FieldFault::OffsetOut(Shown::of(ad.written().as_bytes())));
        moved.map(Some).ok_or_else(out)
    }
}

/// Reads the optional fields of a row. A value that cannot be used is left out, and never costs the click.
struct Optional<'n, 'a, 'b> {
    named: &'n NamedFields<'a, 'b>,
    dropped: Vec<(&'static str, Unusable)>,
}

impl Optional<'_, '_, '_> {
    fn left_out<T: Default>(&mut self, field: &'static str, why: Unusable) -> T {
        self.dropped.push((field, why));
        T::default()
    }

    fn written(&mut self, field: &'static str) -> String {
        self.named.text(field, usize::MAX).unwrap_or_else(|_| self.left_out(field, Unusable::Invalid))
    }

    fn usable(&mut self, field: &'static str, text: String) -> String {
        Unusable::of_text(field, &text).map_or(text, |why| self.left_out(field, why))
    }

    fn text(&mut self, field: &'static str) -> String {
        let text = self.written(field);
        self.usable(field, text)
    }

    fn address(&mut self) -> String {
        let written = self.written("ip_address");
        let last = last_public_address(&written).inspect(|_| self.dropped.push(("ip_address", Unusable::List)));
        self.usable("ip_address", last.map_or_else(|| written.trim().to_owned(), |last| last.to_string()))
    }

    /// A log may use the name of this field for something else.
    fn label_or_other(&mut self, field: &'static str) -> String {
        if self.named.text(field, LABEL_BYTES_MAX).is_ok() { self.text(field) } else { OTHER.to_owned() }
    }

    /// An agent is a description, and some are in other encodings: what is not UTF-8 is replaced.
    fn agent(&mut self) -> String {
        let Ok(bytes) = self.named.text_bytes("user_agent") else {
            return self.left_out("user_agent", Unusable::Invalid);
        };
        let agent = String::from_utf8_lossy(bytes.unwrap_or_default());
        self.dropped.extend((agent.len() > USER_AGENT_BYTES_MAX).then_some(("user_agent", Unusable::Cut)));
        storable_agent(&agent).to_owned()
    }

    fn price(&mut self, field: &'static str) -> Micros {
        let written = |text: &str| if text.is_empty() { Some(0) } else { cell::micros_or_float(text, Finer::Refuse) };
        let micros = match self.named.value(field) {
            FieldValue::Absent => Some(0),
            FieldValue::Float(number) => parse_scaled(number, 6, Finer::Refuse).ok(),
            FieldValue::Bytes(bytes) => str::from_utf8(bytes.trim_ascii()).ok().and_then(written),
            FieldValue::Fault(_) => None,
        };
        micros
            .filter(|micros| Unusable::of_cost(*micros).is_none())
            .unwrap_or_else(|| self.left_out(field, Unusable::Invalid))
    }
}

impl<'b> NamedFields<'_, 'b> {
    fn value(&self, ours: &str) -> &FieldValue<'b> {
        // A log may use an alias for something else, such as an object `device`. That must not cost it a click.
        let fits = |value: &&FieldValue<'b>| match value {
            FieldValue::Bytes(bytes) => bytes.len() <= LABEL_BYTES_MAX && str::from_utf8(bytes).is_ok(),
            FieldValue::Float(_) => ours == "timestamp",
            FieldValue::Absent | FieldValue::Fault(_) => false,
        };
        let own = self.columns.value(ours, self.fields).meant();
        let alias = self.columns.alias(ours).filter(|_| *own == FieldValue::Absent);
        alias.map(|alias| self.columns.value(alias, self.fields).meant()).filter(fits).unwrap_or(own)
    }

    /// Of several spellings of the field, a refusal counts.
    fn consent(&self) -> String {
        let Some(theirs) = self.columns.theirs("consent") else { return String::new() };
        let is_read = |name: &str| name == theirs || self.columns.theirs(name).is_some();
        let words = self.fields.spellings(theirs).filter(|(name, _)| is_read(name)).map(|(_, value)| match value {
            FieldValue::Float(number) => number.chars().take(LABEL_BYTES_MAX).collect::<String>(),
            FieldValue::Bytes(bytes) if bytes.len() <= LABEL_BYTES_MAX => {
                str::from_utf8(bytes).unwrap_or("null").to_owned()
            }
            _ => "null".to_owned(),
        });
        words.min_by_key(|word| consent_word(word) == Some(true)).unwrap_or_default()
    }

    /// True for `invalid`, in any letter case. `1` is invalid too, unless the column's name says that it is valid.
    fn label(&self) -> Result<Option<bool>, SkipReason> {
        let Some(name) = &self.columns.label else { return Ok(None) };
        let text = match self.fields.get(name).meant() {
            FieldValue::Absent => return Ok(None),
            FieldValue::Bytes(bytes) => bytes.trim_ascii(),
            FieldValue::Float(text) => text.as_bytes(),
            FieldValue::Fault(fault) => return Err(self.refused(name, fault.clone())),
        };
        let is_one_valid = || is_same_name(name, "valid") || is_same_name(name, "is_valid");
        match &text.to_ascii_lowercase()[..] {
            b"" => Ok(None),
            b"valid" => Ok(Some(false)),
            b"invalid" => Ok(Some(true)),
            b"0" | b"0.0" => Ok(Some(is_one_valid())),
            b"1" | b"1.0" => Ok(Some(!is_one_valid())),
            _ => Err(self.refused(name, FieldFault::NotALabel(Shown::of(text)))),
        }
    }

    fn refused(&self, field: &str, fault: FieldFault) -> SkipReason {
        SkipReason::Field { field: field.to_owned(), fault }
    }

    fn text_bytes(&self, field: &'static str) -> Result<Option<&[u8]>, SkipReason> {
        match self.value(field) {
            FieldValue::Absent => Ok(None),
            FieldValue::Bytes(bytes) => Ok(Some(bytes)),
            FieldValue::Float(text) => Err(self.refused(field, FieldFault::NotExact(text.clone()))),
            FieldValue::Fault(fault) => Err(self.refused(field, fault.clone())),
        }
    }

    fn text(&self, field: &'static str, bytes_max: usize) -> Result<String, SkipReason> {
        let Some(bytes) = self.text_bytes(field)? else { return Ok(String::new()) };
        if bytes.len() > bytes_max {
            return Err(self.refused(field, FieldFault::TooLong(bytes_max)));
        }
        Ok(self.utf8(field, bytes)?.to_owned())
    }

    /// A replacement character shows bytes that could not be decoded. Different ids would be equal with it.
    fn utf8<'t>(&self, field: &'static str, bytes: &'t [u8]) -> Result<&'t str, SkipReason> {
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains(char::REPLACEMENT_CHARACTER));
        text.ok_or_else(|| self.refused(field, FieldFault::NotUtf8))
    }

    fn id(&self, field: &'static str) -> Result<Option<TextId>, SkipReason> {
        let Some(bytes) = self.text_bytes(field)? else { return Ok(None) };
        let bytes = bytes.trim_ascii();
        let text = self.utf8(field, bytes)?;
        let fault = |error| self.refused(field, FieldFault::NotAnId(Shown::of(bytes), error));
        TextId::of(text).map(Some).map_err(fault)
    }
}

/// The identity of a row that names none. The same line with the same bytes is the same click, so that a rerun of a
/// file, also of one that has grown, repeats clicks instead of adding some.
fn row_event_id(run_id: &str, line: u64, bytes: &[u8]) -> String {
    let mut hasher = Sha256::new();
    hasher.update((run_id.len() as u64).to_le_bytes());
    hasher.update(run_id.as_bytes());
    hasher.update(line.to_le_bytes());
    hasher.update(bytes);
    format!("row-{}", hex::encode(&hasher.finalize()[..ROW_HASH_BYTES]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json_row;

    fn read(rules: &ClickRules, line: u64, json: &str) -> Result<ClickRow, SkipReason> {
        let fields = json_row::parse(json.as_bytes()).unwrap();
        let columns = Columns::default();
        rules.click(line, json.as_bytes(), &NamedFields { columns: &columns, fields: &fields })
    }

    fn click(more: &str) -> Result<ClickRow, SkipReason> {
        read(&ClickRules::default(), 1, &format!(r#"{{"timestamp": 1574553612.345678, "ad_id": 7{more}}}"#))
    }

    fn fault_of(more: &str) -> (String, FieldFault) {
        match click(more) {
            Err(SkipReason::Field { field, fault }) => (field, fault),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_label_1_is_invalid_unless_its_column_is_named_valid() {
        let label = |name: &str, value: &str| {
            let json = format!(r#"{{"{name}": {value}}}"#);
            let (fields, mut columns) = (json_row::parse(json.as_bytes()).unwrap(), Columns::default());
            columns.label = Some(name.to_owned());
            NamedFields { columns: &columns, fields: &fields }.label().ok().flatten()
        };
        let labels = ["0", "1", r#""1.0""#, "2"].map(|value| label("label", value));
        assert_eq!(labels, [Some(false), Some(true), Some(true), None]);
        assert_eq!(label("is_valid", "1"), Some(false));
    }

    #[test]
    fn null_is_absence_not_the_text_null() {
        let one =
            click(r#", "event_id": null, "user_id": null, "country": null, "campaign_id": null, "ip_address": null"#);
        let one = one.unwrap();
        assert_eq!((one.user_id.as_str(), one.country.as_str(), one.ip_address.as_str()), ("", "", ""));
        assert_eq!(one.campaign, None);
        assert!(one.event_id.starts_with("row-"), "{}", one.event_id);
        assert_eq!((one.time_ms, one.ad.id), (1_574_553_612_345, 7));
    }

    #[test]
    fn an_unreadable_campaign_is_a_fault_and_never_another_campaign() {
        for wrong in [" ".to_owned(), "x".repeat(65), r"a\nb".to_owned()] {
            let (field, fault) = fault_of(&format!(r#", "campaign_id": "{wrong}""#));
            assert_eq!(field, "campaign_id");
            assert!(matches!(fault, FieldFault::NotAnId(..)), "{wrong}: {fault:?}");
        }
        let campaign = |written: &str| click(&format!(r#", "campaign_id": {written}"#)).unwrap().campaign;
        assert_eq!(campaign(r#"" 3 ""#), TextId::of("3").ok());
        assert_eq!(campaign(r#""summer""#), TextId::of("summer").ok());
    }

    #[test]
    fn ids_that_a_float_has_rounded_are_refused() {
        for field in ["event_id", "campaign_id"] {
            let (named, fault) = fault_of(&format!(r#", "{field}": 1.8e19"#));
            assert_eq!(named, field);
            assert!(matches!(fault, FieldFault::NotExact(_)));
        }
        assert_eq!(click(r#", "user_id": 1.8e19"#).unwrap().dropped, [("user_id", Unusable::Invalid)]);
        assert_eq!(click(r#", "event_id": 18446744073709551617"#).unwrap().event_id, "18446744073709551617");
    }

    #[test]
    fn a_host_name_is_left_out_and_a_long_agent_is_named() {
        let named = click(r#", "ip_address": "client.example.org""#).unwrap();
        assert!(named.ip_address.is_empty() && named.is_address_left_out);
        let numeric = click(r#", "ip_address": "2001:db8::1""#).unwrap();
        assert!(numeric.ip_address == "2001:db8::1" && !numeric.is_address_left_out);
        let long = format!(r#", "user_agent": "{}""#, "x".repeat(USER_AGENT_BYTES_MAX + 1));
        assert_eq!(click(&long).unwrap().dropped, [("user_agent", Unusable::Cut)]);
        let listed = click(r#", "ip_address": "1.2.3.4, 5.6.7.8, 10.0.0.1""#).unwrap();
        assert_eq!(
            (listed.ip_address.as_str(), &listed.dropped[..]),
            ("5.6.7.8", &[("ip_address", Unusable::List)][..])
        );
        let country = format!(r#", "country": "{}""#, "x".repeat(LABEL_BYTES_MAX + 1));
        assert_eq!(click(&country).unwrap().dropped, [("country", Unusable::TooLong)]);
    }

    #[test]
    fn a_consent_without_a_text_is_told_from_a_row_without_that_field() {
        let consent = |value: &str| click(&format!(r#", "consent": {value}"#)).unwrap().consent;
        assert_eq!(["null", r#""""#, "{}", &format!(r#""{}""#, "C".repeat(65))].map(consent), ["null"; 4]);
        assert_eq!([r#""f""#, "true", "1.0"].map(consent), ["f", "true", "1"]);
        assert_eq!(click("").unwrap().consent, "");
        assert_eq!(consent(r#"true, "Consent ": false"#), "false");
    }

    #[test]
    fn a_price_is_exact_or_dropped() {
        for written in ["0.42", "4.2e-1", r#""0.42""#, r#"" 0,42""#] {
            assert_eq!(click(&format!(r#", "cost_per_click": {written}"#)).unwrap().cost_per_click_micros, 420_000);
        }
        for wrong in ["-1", "1000001", "0.0000001", r#""1,234""#, r#""5.000""#, r#""{price}""#] {
            let row = click(&format!(r#", "cost_per_click": {wrong}"#)).unwrap();
            assert_eq!((row.cost_per_click_micros, row.dropped.len()), (0, 1), "{wrong}");
        }
    }

    #[test]
    fn the_other_names_of_the_api_are_read_unless_they_mean_something_else() {
        let json =
            r#"{"click_timestamp": 1574553612.5, "ad_id": 7, "ip": "192.0.2.1", "device": "tv", "format": "video"}"#;
        let row = read(&ClickRules::default(), 1, json).unwrap();
        assert_eq!(row.time_ms, 1_574_553_612_500);
        assert_eq!([row.ip_address, row.device_type, row.ad_format], ["192.0.2.1", "tv", "video"]);
        assert_eq!(click(r#", "device": {"id": 1}"#).unwrap().device_type, "");
        assert_eq!(click(r#", "format": "json", "ad_format": "banner""#).unwrap().ad_format, "banner");
        let columns = Columns::parse(["user_id=device", "=format"]).unwrap();
        let named = NamedFields { columns: &columns, fields: &json_row::parse(json.as_bytes()).unwrap() };
        let row = ClickRules::default().click(1, b"", &named).unwrap();
        assert_eq!([row.user_id, row.device_type, row.ad_format], ["tv", "", ""]);
    }

    #[test]
    fn an_ad_is_required_and_an_offset_moves_it_within_its_range() {
        let rules = ClickRules { ad_id_offset: 1, ..ClickRules::default() };
        let with = |ad: &str| read(&rules, 1, &format!(r#"{{"timestamp": 1574553612, "ad_id": {ad}}}"#));
        assert_eq!(with("0").unwrap().ad.id, 1);
        assert!(matches!(with(r#""shoes""#), Err(SkipReason::Field { .. })));
        assert!(matches!(with("9223372036854775807"), Err(SkipReason::Field { .. })));
        assert_eq!(with("null"), Err(SkipReason::Missing("ad_id")));
        assert_eq!(read(&rules, 1, r#"{"ad_id": 1}"#), Err(SkipReason::Missing("timestamp")));
    }

    #[test]
    fn the_identity_of_a_row_is_its_line_its_bytes_and_the_run() {
        let id = |run: &str, line, json: &str| {
            read(&ClickRules { run_id: run.to_owned(), ..ClickRules::default() }, line, json).unwrap().event_id
        };
        let json = r#"{"timestamp": 1574553612, "ad_id": 1}"#;
        assert_eq!(id("", 1, json), id("", 1, json));
        let others = [id("", 2, json), id("again", 1, json), id("", 1, &json.replace(": 1}", ": 2}"))];
        assert!(others.iter().all(|other| *other != id("", 1, json)));
        assert_eq!(id("", 1, json), "row-931680ebe5a1ea1004b8d2961bff9505", "another build repeats the same ids");
    }
}
