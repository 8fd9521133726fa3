//! Shows when the certificates in force expire.

use std::path::Path;
use std::sync::LazyLock;

use chrono::NaiveDateTime;
use clicktally_metrics::{FIXED, registered};
use prometheus::{IntGaugeVec, Opts};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// Tags of DER.
const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;

static EXPIRY: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "Unix time at which the first certificate of a file expires";
    let options = Opts::new("clicktally_certificate_expiry_timestamp_seconds", help);
    registered(IntGaugeVec::new(options, &["file"]).expect(FIXED))
});

/// `pem`: the text of the file. An expired issuer breaks a chain too, so the earliest date counts.
pub(crate) fn show(file: &Path, pem: &str) {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
    let earliest_s = certificates.filter_map(|certificate| not_after_s(&certificate)).min();
    EXPIRY.with_label_values(&[file.display().to_string()]).set(earliest_s.unwrap_or(0));
}

/// One value of DER, and the bytes after it.
struct Value<'a> {
    tag: u8,
    content: &'a [u8],
    rest: &'a [u8],
}

fn first_value(der: &[u8]) -> Option<Value<'_>> {
    let (&[tag, size], rest) = der.split_first_chunk::<2>()?;
    let (length, rest) = if size < 0x80 {
        (usize::from(size), rest)
    } else {
        let (digits, rest) = rest.split_at_checked(usize::from(size - 0x80))?;
        (digits.iter().fold(0_usize, |length, digit| (length << 8) | usize::from(*digit)), rest)
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some(Value { tag, content, rest })
}

/// RFC 5280, section 4.1. rustls checks this date, but does not give it out.
fn not_after_s(certificate: &[u8]) -> Option<i64> {
    let signed = first_value(first_value(certificate)?.content)?;
    let mut field = first_value(signed.content)?;
    // The validity follows an optional version, the serial number, the algorithm and the issuer.
    for _ in 0..3 + usize::from(field.tag == VERSION) {
        field = first_value(field.rest)?;
    }
    let not_after = first_value(first_value(field.content)?.rest)?;
    let text = std::str::from_utf8(not_after.content).ok()?;
    let century = match not_after.tag {
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        _ => "",
    };
    let time = NaiveDateTime::parse_from_str(&format!("{century}{text}"), "%Y%m%d%H%M%SZ").ok()?;
    Some(time.and_utc().timestamp())
}
