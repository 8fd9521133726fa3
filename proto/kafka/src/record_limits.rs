//! How large a record may be. Producers and topics are set up for it.

/// The largest raw record that this system writes.
pub const WRITTEN_RECORD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// What an outbound record may add around a raw one.
pub(crate) const ENVELOPE_BYTES_MAX: usize = 64 * 1024;
