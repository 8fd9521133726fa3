//! An ad server's proof that it has shown an ad (`docs/guides/sending-clicks.md`).
//!
//! The token is `shown1.UNTIL.KEY.SIGNATURE`, and `.LEASE` if a lease pays. Only capture checks the signature.

const PREFIX: &str = "shown1.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImpressionToken<'a> {
    /// Unix seconds. The click's event time must be earlier.
    pub until_s: u64,
    /// The name of the key.
    pub key: &'a str,
    /// In base64url.
    pub signature: &'a str,
    /// The id of the lease that pays; empty if there is none.
    pub lease: &'a str,
}

impl ImpressionToken<'_> {
    /// `None` for any other token.
    pub fn read(token: &[u8]) -> Option<ImpressionToken<'_>> {
        let mut parts = std::str::from_utf8(token.strip_prefix(PREFIX.as_bytes())?).ok()?.splitn(4, '.');
        Some(ImpressionToken {
            until_s: parts.next()?.parse().ok()?,
            key: parts.next()?,
            signature: parts.next()?,
            lease: parts.next().unwrap_or_default(),
        })
    }
}
