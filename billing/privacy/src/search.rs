//! Decodes the records of one store, and counts those that hold a value.
//!
//! It shares no matching of free text with the erasure, so that it can find what an erasure missed.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};

use clicktally_archive_file::rows::{TextFields, each_text_row};
use clicktally_archive_file::touches::{UserCipher, touches_of_users, user_key};
use clicktally_attribution::conversion::{self, Conversion};
use clicktally_privacy::Subject;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::{QUARANTINE, RAW_CLICKS, VERDICTS};
use clicktally_proto::counts::window_count::Quarantined;
use clicktally_proto::verdict::Verdict;
use flate2::read::MultiGzDecoder;
use memchr::memmem::{self, Finder};
use prost::Message;
use serde::Serialize;

/// Returns the records in a file of a spool.
pub type SpoolDecoder = fn(&[u8]) -> Vec<Vec<u8>>;

/// Maximum number of places that are listed for one store.
const PLACES_MAX: usize = 20;
/// A longer line is searched in pieces of this size.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The values that a scan looks for.
#[derive(Default)]
pub struct ScanTargets {
    subjects: Vec<Subject>,
    /// The spellings to search for, each with whether its value is a subject.
    spellings: Vec<(Finder<'static>, bool)>,
}

impl ScanTargets {
    /// # Errors
    /// There is no value, or one is not valid.
    pub fn of(user_ids: &[String], addresses: &[String], texts: &[String]) -> Result<ScanTargets, String> {
        let users = user_ids.iter().map(|id| Subject::user(id));
        let subjects = users.chain(addresses.iter().map(|address| Subject::address(address)));
        let mut targets = ScanTargets { subjects: subjects.collect::<Result<_, _>>()?, spellings: Vec::new() };
        let normal = targets.subjects.iter().map(Subject::expose).chain(addresses.iter().cloned());
        let values = normal.map(|value| (value, true)).chain(texts.iter().map(|text| (text.clone(), false)));
        for (value, is_subject) in values.collect::<BTreeSet<_>>() {
            // Also search for the escaped spellings, because JSON and PostgreSQL's COPY escape some characters.
            let json = serde_json::Value::from(value.as_str()).to_string();
            let copied = value.replace('\\', "\\\\");
            for spelling in BTreeSet::from([value.as_str(), &json[1..json.len() - 1], copied.as_str()]) {
                targets.spellings.push((Finder::new(spelling).into_owned(), is_subject));
            }
        }
        if targets.spellings.is_empty() || texts.iter().any(|text| text.trim().is_empty()) {
            return Err("give at least one --user-id, --ip-address or --text, and no empty one".to_owned());
        }
        Ok(targets)
    }

    fn user_ids(&self) -> Vec<String> {
        self.subjects.iter().filter(|subject| subject.field() == "user_id").map(Subject::expose).collect()
    }

    fn is_in(&self, field: &str, bytes: &[u8]) -> bool {
        let is_subject =
            |user_id: &str, address: &str| self.subjects.iter().any(|subject| subject.matches("", user_id, address));
        let text = || std::str::from_utf8(bytes).unwrap_or_default();
        // These fields hold one whole subject: `ann` is not `ann-b`.
        let is_named = match field {
            "user_id" => Some(is_subject(text(), "")),
            "ip_address" => Some(is_subject("", text())),
            _ => None,
        };
        let mut spellings = self.spellings.iter().filter(|(_, is_subject)| !(*is_subject && is_named.is_some()));
        is_named == Some(true)
            || spellings.any(|(finder, is_subject)| {
                finder.find_iter(bytes).any(|at| !is_subject || is_word(bytes, at, at + finder.needle().len()))
            })
    }
}

/// Whether the match is a whole word, with no letter or digit next to it. Any match in a binary record counts, because
/// lengths and tags there look like letters.
fn is_word(bytes: &[u8], from: usize, to: usize) -> bool {
    let is_edge = |byte: Option<&u8>| !byte.is_some_and(u8::is_ascii_alphanumeric);
    // COPY and JSON write a line break as `\n`.
    let is_escaped = from >= 2 && bytes[from - 2] == b'\\';
    ((is_escaped || is_edge(bytes[..from].last())) && is_edge(bytes.get(to))) || bytes.iter().any(|byte| *byte < b'\t')
}

/// What a scan found in one store.
#[derive(Debug, Default, Serialize)]
pub struct Findings {
    pub store: String,
    /// The number of records searched: clicks, rows or lines.
    pub records: u64,
    /// Records with at least one of the values.
    pub found: u64,
    /// The first fields, tables or files with a value.
    pub places: BTreeSet<String>,
}

impl Findings {
    fn see(&mut self, targets: &ScanTargets, fields: &TextFields<'_>) {
        let places: Vec<_> = fields.iter().filter(|(field, bytes)| targets.is_in(field, bytes)).collect();
        self.records += 1;
        self.found += u64::from(!places.is_empty());
        for (field, _) in places.into_iter().take(PLACES_MAX - self.places.len()) {
            self.places.insert((*field).to_owned());
        }
    }

    /// A record of the raw log.
    fn see_clicks(&mut self, targets: &ScanTargets, record: &[u8]) {
        let Ok(clicks) = decode_record_owned(record) else { return self.see(targets, &[("raw", record)]) };
        for click in &clicks {
            let texts = [
                ("event_id", &click.event_id),
                ("source", &click.source),
                ("user_id", &click.user_id),
                ("ip_address", &click.ip_address),
                ("user_agent", &click.user_agent),
                ("device_type", &click.device_type),
                ("country", &click.country),
                ("region", &click.region),
                ("ad_format", &click.ad_format),
                ("ad_text", &click.ad_text),
                ("campaign_text", &click.campaign_text),
                ("attributes", &click.attributes),
            ];
            let mut fields = texts.map(|(name, text)| (name, text.as_bytes())).to_vec();
            fields.push(("impression_token", click.impression_token.as_slice()));
            self.see(targets, &fields);
        }
    }

    /// A record of any topic.
    pub fn see_record(&mut self, targets: &ScanTargets, topic: &str, record: &[u8]) {
        if topic == RAW_CLICKS {
            self.see_clicks(targets, record);
        } else if topic == QUARANTINE
            && let Ok(quarantined) = Quarantined::decode(record)
        {
            self.see_clicks(targets, &quarantined.record);
        } else if topic == conversion::TOPIC
            && let Some(Conversion { event_id, user_id, advertiser_text, goal, .. }) = Conversion::read(record)
        {
            let fields = [
                ("event_id", &event_id),
                ("user_id", &user_id),
                ("advertiser_text", &advertiser_text),
                ("goal", &goal),
            ];
            self.see(targets, &fields.map(|(name, text)| (name, text.as_bytes())));
        } else if topic == VERDICTS
            && let Ok(Verdict { reason, judge, .. }) = Verdict::read(record)
        {
            self.see(targets, &[("reason", reason.as_bytes()), ("judge", judge.as_bytes())]);
        } else {
            self.see(targets, &[("record", record)]);
        }
    }

    /// Searches the records of a spool file. For a damaged file, it also searches the raw bytes.
    pub fn see_spool(&mut self, targets: &ScanTargets, name: &str, file: &[u8], records_of: SpoolDecoder) {
        records_of(file).iter().for_each(|record| self.see_clicks(targets, record));
        if name.ends_with(".damaged") {
            self.see(targets, &[(name, file)]);
        }
    }

    /// Searches a file. Parquet, zstd and gzip are recognised by their first bytes; anything else is read as lines.
    pub fn see_file(&mut self, targets: &ScanTargets, name: &str, file: &mut dyn Read) -> anyhow::Result<()> {
        let (mut file, mut whole) = (BufReader::new(file), Vec::new());
        let magic = file.fill_buf()?.first_chunk::<4>().copied();
        match magic {
            Some([b'P', b'A', b'R', b'1']) => {
                file.read_to_end(&mut whole)?;
                Ok(each_text_row(whole.into(), &mut |fields| self.see(targets, fields))?)
            }
            Some([0x28, 0xb5, 0x2f, 0xfd]) => self.see_lines(targets, name, &mut zstd::Decoder::with_buffer(file)?),
            Some([0x1f, 0x8b, 8, _]) => self.see_lines(targets, name, &mut MultiGzDecoder::new(file)),
            _ => self.see_lines(targets, name, &mut file),
        }
    }

    /// A file of touches, which has users only as encrypted hashes.
    pub fn see_touches(&mut self, targets: &ScanTargets, file: &[u8], cipher: UserCipher) -> anyhow::Result<()> {
        self.add_found("user_key", touches_of_users(file.to_vec().into(), &targets.user_ids(), cipher)?);
        Ok(())
    }

    /// An object of the nightly run counts as one record. Only the build that wrote it can decode it, so its bytes are
    /// searched for the hash of each user, which is too long to occur by chance.
    pub fn see_work(&mut self, targets: &ScanTargets, name: &str, object: &[u8], cipher: UserCipher) {
        let keys = targets.user_ids().into_iter().map(|user_id| user_key(&user_id));
        let is_found = keys
            .flat_map(|key| [key, cipher.encrypt(key)])
            .any(|key| memmem::find(object, &key.to_le_bytes()).is_some());
        self.records += 1;
        self.add_found(name, is_found.into());
    }

    fn add_found(&mut self, place: &str, found: u64) {
        self.found += found;
        if found > 0 && self.places.len() < PLACES_MAX {
            self.places.insert(place.to_owned());
        }
    }

    /// Each line is a record. `place` names the field, table or file.
    pub fn see_lines(&mut self, targets: &ScanTargets, place: &str, lines: &mut dyn Read) -> anyhow::Result<()> {
        let (mut lines, mut line) = (BufReader::new(lines), Vec::new());
        while (&mut lines).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
            self.see(targets, &[(place, line.as_slice())]);
            line.clear();
        }
        Ok(())
    }
}
