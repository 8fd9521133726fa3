//! The formats of logs.

use std::sync::Arc;

use crate::nginx_format::NginxFormat;
use crate::rows::CsvQuotes;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogFormat {
    /// Whichever of the others the first lines show, except `Nginx`. The quotes are for CSV.
    Auto(CsvQuotes),
    /// A header, then rows.
    Csv(CsvQuotes),
    /// One JSON object per line: a click, or a request as CloudFront, nginx or Traefik logs it.
    Jsonl,
    /// The Combined log of Apache and nginx.
    Combined,
    /// The lines of a `log_format` of nginx.
    Nginx(Arc<NginxFormat>),
    /// The W3C extended log of CloudFront and IIS.
    W3c,
    Caddy,
    Cloudflare,
    Haproxy,
}
