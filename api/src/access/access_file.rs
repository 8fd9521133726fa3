//! The file that says who may call: keys, and the issuers of tokens. Nodes read it again whenever it changes.

use std::collections::BTreeMap;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::parse_time;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::api_key::OfferedKey;
use super::issuer::Issuer;
pub use super::issuer::IssuerRecord;
use super::principal::Principal;
use super::role::Grant;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AccessFile {
    pub keys: Vec<KeyRecord>,
    pub issuers: Vec<IssuerRecord>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyRecord {
    pub id: String,
    /// For people: who has the key.
    pub name: String,
    pub role: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertiser_id: Option<String>,
    /// The advertisers that a DSP or an ad server is limited to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertiser_ids: Vec<String>,
    pub created_at: String,
    pub secret_sha256: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AccessError {
    #[error("key {id}: {detail}")]
    Key { id: String, detail: String },
    #[error("issuer {issuer}: {detail}")]
    Issuer { issuer: String, detail: String },
    #[error("it names no key and no issuer, so it would lock every caller out: `clicktally access create` adds a key")]
    Empty,
}

impl AccessFile {
    /// `None`: the file does not have this key.
    pub fn record_of(&self, text: &str) -> Option<&KeyRecord> {
        OfferedKey::read(text).and_then(|offered| self.keys.iter().find(|record| record.id == offered.id))
    }
}

/// The file, checked.
#[derive(Debug, Clone)]
pub struct AccessRules {
    keys: BTreeMap<String, KnownKey>,
    issuers: Vec<Issuer>,
}

#[derive(Debug, Clone)]
pub(super) struct KnownKey {
    secret_sha256: [u8; 32],
    pub(super) principal: Principal,
    /// 0 if the file has no time for it.
    pub(super) made_ms: UnixMillis,
}

impl AccessRules {
    /// Rules that know no key and no issuer, so they refuse every caller.
    pub fn closed() -> AccessRules {
        AccessRules { keys: BTreeMap::new(), issuers: Vec::new() }
    }

    /// `read`: gives the text behind [`IssuerRecord::keys`]. An issuer without one has no keys yet.
    ///
    /// # Errors
    /// The record that is wrong, and how.
    pub fn new(file: &AccessFile, read: impl Fn(&str) -> Option<String>) -> Result<AccessRules, AccessError> {
        if file.keys.is_empty() && file.issuers.is_empty() {
            return Err(AccessError::Empty);
        }
        let mut keys = BTreeMap::new();
        for record in &file.keys {
            let wrong = |detail: String| AccessError::Key { id: record.id.clone(), detail };
            let hash = hex::decode(&record.secret_sha256).ok().and_then(|hash| hash.try_into().ok());
            let secret_sha256 =
                hash.ok_or_else(|| wrong("secret_sha256 must have 64 hexadecimal digits".to_owned()))?;
            let grant = Grant::of(&record.role, record.advertiser_id.as_deref()).map_err(wrong)?;
            let principal = Principal::new(record.name.clone(), grant, &record.advertiser_ids).map_err(wrong)?;
            let made_ms = parse_time(&record.created_at).unwrap_or(0);
            if keys.insert(record.id.clone(), KnownKey { secret_sha256, principal, made_ms }).is_some() {
                return Err(wrong("it is listed twice: remove one entry".to_owned()));
            }
        }
        let issuer = |record: &IssuerRecord| {
            let found = Issuer::new(record, read(record.keys()).as_deref());
            found.map_err(|detail| AccessError::Issuer { issuer: record.issuer.clone(), detail })
        };
        Ok(AccessRules { keys, issuers: file.issuers.iter().map(issuer).collect::<Result<_, _>>()? })
    }

    /// `None`: the text is no key, or was revoked.
    pub(super) fn of_key(&self, text: &str) -> Option<&KnownKey> {
        let offered = OfferedKey::read(text)?;
        let known = self.keys.get(offered.id)?;
        offered.has_secret(&known.secret_sha256).then_some(known)
    }

    /// What the file has of a key's secret.
    pub(super) fn secret_sha256(&self, key_id: &str) -> Option<&[u8; 32]> {
        self.keys.get(key_id).map(|known| &known.secret_sha256)
    }

    /// Whom a token names, and the second until which it is valid.
    ///
    /// # Errors
    /// Why it is refused, for its owner.
    pub(super) fn of_token(&self, token: &str, now_s: u64) -> Result<(Principal, u64), String> {
        let is_key = OfferedKey::read(token).is_some();
        let unknown =
            || Err(if is_key { "it is unknown or revoked" } else { "it is not signed by a known issuer" }.into());
        // One issuer may be listed for several audiences.
        self.issuers.iter().filter_map(|issuer| issuer.read(token, now_s)).reduce(Result::or).unwrap_or_else(unknown)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::super::api_key::NewKey;
    use super::*;

    fn record(number: u8, role: &str) -> (KeyRecord, String) {
        let key = NewKey::new([number; 8], [number; 32]);
        let advertiser_id = (role == "advertiser").then(|| "7".to_owned());
        let advertiser_ids = if role == "dsp" { vec!["7".to_owned()] } else { Vec::new() };
        let (name, role) = (format!("{role} {number}"), role.to_owned());
        let (id, secret_sha256) = (key.id(), key.secret_sha256());
        (
            KeyRecord { id, name, role, advertiser_id, advertiser_ids, created_at: String::new(), secret_sha256 },
            key.reveal(),
        )
    }

    /// A key for each role, in the order of [`Grant::ROLES`]. The advertiser is 7.
    pub(crate) fn one_key_each() -> (AccessRules, Vec<String>) {
        let (keys, texts) = (1..).zip(Grant::ROLES).map(|(number, role)| record(number, role)).unzip();
        let file = AccessFile { keys, issuers: Vec::new() };
        (AccessRules::new(&file, |_| None).unwrap(), texts)
    }

    #[test]
    fn a_key_has_the_role_of_its_record() {
        let (rules, keys) = one_key_each();
        for (key, role) in keys.iter().zip(Grant::ROLES) {
            assert_eq!(rules.of_key(key).unwrap().principal.grant.role(), role);
            assert!(rules.of_key(&key[..key.len() - 1]).is_none());
        }
    }

    #[test]
    fn a_file_that_would_lock_everyone_out_or_means_two_things_is_refused() {
        let refused = |keys: Vec<KeyRecord>| {
            AccessRules::new(&AccessFile { keys, issuers: Vec::new() }, |_| None).unwrap_err().to_string()
        };
        assert!(refused(Vec::new()).contains("clicktally access create"));
        let good = record(1, "finance").0;
        assert!(refused(vec![good.clone(), good.clone()]).contains("it is listed twice"));
        assert!(refused(vec![KeyRecord { role: "root".to_owned(), ..good.clone() }]).contains("no such role"));
        assert!(refused(vec![KeyRecord { role: "dsp".to_owned(), ..good.clone() }]).contains("needs advertiser_ids"));
        let listing = KeyRecord { advertiser_ids: vec!["7".to_owned()], ..good.clone() };
        assert!(refused(vec![listing]).contains("only the roles dsp"));
        assert!(refused(vec![KeyRecord { secret_sha256: "12".to_owned(), ..good }]).contains("64 hexadecimal digits"));
    }
}
