//! Reads logs that other programs wrote: CSV, JSON lines, and the access logs of Apache, nginx, CloudFront, IIS, Caddy,
//! Cloudflare, HAProxy and Traefik.
//!
//! Reads: bytes, in pieces of any size. Writes: nothing. Promises: each row comes back once and in order, as a click or
//! as a skipped row with its line number and its reason. No input makes it panic, wait, or hold more than one row of
//! [`rows::ROW_BYTES_MAX`]. The same bytes always give the same clicks with the same identities. On restart: it starts
//! again at the first byte, or at a [`log_place::LogPlace`] that the caller kept; a click whose log names no `event_id`
//! has the identity of its line and its bytes.
//!
//! It cannot do I/O and knows no time, so that playback and a watcher of growing logs can share it. The modules follow
//! a row's path: cut out of the bytes, taken apart into fields, filtered, checked.

pub mod zone;

pub mod time_format;

pub mod time_rules;

pub mod skip;

pub mod log_place;

pub mod text;

mod dialect;

pub mod rows;

pub mod total_label;

pub mod header;

pub mod table_row;

pub mod fields;

pub mod combined_row;

mod request_fields;

mod request_target;

mod https_redirect;

pub mod nginx_format;

mod w3c_row;

mod haproxy_row;

pub mod csv_row;

pub mod json_row;

mod json_request;

mod caddy_row;

mod cloudflare_row;

mod log_format;

mod detection;

pub mod columns;

pub mod conditions;

mod click_count;

pub mod click_row;

mod followed_redirect;

pub mod log_reader;

#[cfg(test)]
mod server_log_tests;

#[cfg(test)]
mod table_tests;
