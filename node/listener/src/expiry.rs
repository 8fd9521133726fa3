//! Shows when the certificates in force expire.

use std::path::Path;
use std::sync::LazyLock;

use clicktally_metrics::{FIXED, registered};
use prometheus::{IntGaugeVec, Opts};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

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

/// rustls checks this date, but does not give it out.
fn not_after_s(der: &[u8]) -> Option<i64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate.validity().not_after.timestamp())
}
