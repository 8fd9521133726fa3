//! Keeps erasures and opt-outs in PostgreSQL and in the archive, so that no restore of either forgets one.
//!
//! *Writes* `privacy/key` and `privacy/requests/ID.json`, and then the same into PostgreSQL. *Promises*: neither holds
//! a subject, only its keyed hash.

use std::collections::BTreeSet;

use clicktally_archive::{ArchiveStore, ReadOptions, sha256_of, tally};
use clicktally_database::Database;
use clicktally_database::privacy::{Secret, hashes_of, keep_secret, request_ids, save_request, stored_secret};
use clicktally_privacy::matched::Matched;
use clicktally_privacy::request::{Request, RequestKind};
use clicktally_privacy::{Subject, SubjectHash, SubjectKey, Subjects};
use clicktally_proof::SigningKey;
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};

use crate::error::PrivacyError;

const KEY_FILE: &str = "privacy/key";
const FOLDER: &str = "privacy/requests";
const SIGNER: &str = "clicktally/erasures";

#[derive(Serialize, Deserialize)]
struct RequestFile {
    request: Request,
    /// The concatenated subject hashes, in hexadecimal.
    hashes: String,
}

/// The start of a request file's last field, which holds the hash of everything before it. Files of release 0.2 lack
/// this field.
const SUM_FIELD: &str = r#","sha256":""#;

impl RequestFile {
    fn encode(&self) -> serde_json::Result<String> {
        let mut fields = serde_json::to_string(self)?;
        fields.pop();
        Ok(format!("{fields}{SUM_FIELD}{}\"}}", sha256_of(fields.as_bytes())))
    }

    fn decode(file: &str, content: &[u8]) -> Result<RequestFile, PrivacyError> {
        match String::from_utf8_lossy(content).rsplit_once(SUM_FIELD) {
            Some((fields, sum)) if !sum.starts_with(&sha256_of(fields.as_bytes())) => {
                Err(damaged(file, "it differs from its hash"))
            }
            _ => serde_json::from_slice(content).map_err(|error| damaged(file, error)),
        }
    }
}

/// Every method fails with `Database`, `Archive` or `DamagedFile`.
pub struct PrivacyRequests<'a> {
    pub database: &'a Database,
    pub store: &'a ArchiveStore,
}

impl PrivacyRequests<'_> {
    /// The installation's privacy secret. The first call generates it.
    #[allow(clippy::disallowed_methods)] // A secret key must not be one that can be drawn again.
    #[clicktally_proto::boxed]
    pub async fn secret(&self) -> Result<Secret, PrivacyError> {
        self.secret_or(rand::random()).await
    }

    /// Adopts the primary region's key for subject hashes. Returns false if this installation already has a different
    /// key.
    #[allow(clippy::disallowed_methods)] // The region signs its receipts with a seed of its own.
    #[clicktally_proto::boxed]
    pub async fn adopt_key(&self, key: SubjectKey) -> Result<bool, PrivacyError> {
        let mut offered: [u8; 48] = rand::random();
        offered[..key.0.len()].copy_from_slice(&key.0);
        Ok(self.secret_or(offered).await?.subject_key() == key)
    }

    async fn secret_or(&self, offered: [u8; 48]) -> Result<Secret, PrivacyError> {
        let archived = self.store.read_if_present(KEY_FILE).await?.map(|content| <[u8; 48]>::try_from(&content[..]));
        let archived = archived.transpose().map_err(|_| damaged(KEY_FILE, "it is not a key"))?;
        let secret = keep_secret(self.database, Secret(archived.unwrap_or(offered))).await?;
        match archived {
            None => self.store.put(KEY_FILE, secret.0.to_vec()).await?,
            Some(other) if other != secret.0 => return Err(damaged(KEY_FILE, "it differs from audit.privacy_key")),
            Some(_) => {}
        }
        Ok(secret)
    }

    /// Records a new request. Every node knows its subjects a second later.
    #[allow(clippy::disallowed_methods)] // An id must differ from those of requests that a restore has yet to bring back.
    #[clicktally_proto::boxed]
    pub async fn add(
        &self,
        kind: RequestKind,
        subjects: &[Subject],
        now_ms: UnixMillis,
        last_copy_gone_at_ms: Option<UnixMillis>,
        matched: Option<Matched>,
    ) -> Result<Request, PrivacyError> {
        let key = self.secret().await?.subject_key();
        let hashes = key.hashes(subjects);
        let id = hex::encode(rand::random::<[u8; 12]>());
        self.add_hashed(id, kind, &hashes, now_ms, last_copy_gone_at_ms, matched).await
    }

    /// Adds a request whose subjects are already hashed under this installation's key.
    #[clicktally_proto::boxed]
    pub async fn add_hashed(
        &self,
        id: String,
        kind: RequestKind,
        hashes: &[SubjectHash],
        requested_at_ms: UnixMillis,
        last_copy_gone_at_ms: Option<UnixMillis>,
        matched: Option<Matched>,
    ) -> Result<Request, PrivacyError> {
        let request = Request {
            id,
            kind,
            requested_at_ms,
            subjects: hashes.len() as u64,
            is_open: kind == RequestKind::Erasure,
            erased_at_ms: None,
            last_copy_gone_at_ms,
            receipt: None,
            receipt_key: None,
            matched,
        };
        self.save(&request, hashes).await?;
        Ok(request)
    }

    /// Counts and records what the erasures match, unless that is known. Call it before their files are rewritten: a
    /// pass that is repeated after a crash finds only the rest.
    #[clicktally_proto::boxed]
    pub async fn count(
        &self,
        options: &ReadOptions,
        erasures: &mut [(Request, Vec<SubjectHash>)],
    ) -> Result<(), PrivacyError> {
        let mut uncounted = Vec::new();
        for (request, hashes) in erasures.iter_mut().filter(|(request, _)| request.receipt.is_none()) {
            if request.matched.is_none() {
                // The archive's file may already have the count, if PostgreSQL was restored from an earlier backup.
                let file = file_of(&request.id);
                let archived = self.store.read_if_present(&file).await?;
                let archived = archived.and_then(|content| RequestFile::decode(&file, &content).ok());
                request.matched = archived.and_then(|file| file.request.matched);
            }
            if request.matched.is_none() {
                uncounted.push((request, hashes.as_slice()));
            }
        }
        if uncounted.is_empty() {
            return Ok(());
        }
        let key = self.secret().await?.subject_key();
        let subjects = Subjects::new(key, uncounted.iter().flat_map(|(_, hashes)| hashes.iter().copied()));
        let tally = tally(self.database, self.store, options, &subjects).await?;
        for (request, hashes) in uncounted {
            request.matched = Some(tally.matched(hashes));
            self.save(request, hashes).await?;
        }
        Ok(())
    }

    /// The installation's own key for signing receipts. It is used if there is no signing key for invoices.
    #[clicktally_proto::boxed]
    pub async fn own_signer(&self) -> Result<SigningKey, PrivacyError> {
        let seed = self.secret().await?.signing_seed();
        SigningKey::of_seed(SIGNER, &seed).ok_or_else(|| damaged(KEY_FILE, "it cannot sign"))
    }

    /// Closes an erasure whose subjects have left the archive. An erasure that was closed before keeps its receipt.
    #[clicktally_proto::boxed]
    pub async fn close(
        &self,
        (mut request, hashes): (Request, Vec<SubjectHash>),
        signer: &SigningKey,
        now_ms: UnixMillis,
        last_copy_gone_at_ms: Option<UnixMillis>,
    ) -> Result<(), PrivacyError> {
        if request.receipt.is_none() {
            (request.erased_at_ms, request.last_copy_gone_at_ms) = (Some(now_ms), last_copy_gone_at_ms);
            request.receipt = Some(signer.sign(&request.receipt_text(now_ms)));
            request.receipt_key = Some(signer.public().to_string());
        }
        self.save(&Request { is_open: false, ..request }, &hashes).await
    }

    /// Reads what [`PrivacyRequests::secret`] and [`PrivacyRequests::reload`] would, and writes nothing.
    #[clicktally_proto::boxed]
    pub async fn verify(&self) -> Result<(), PrivacyError> {
        let archived = self.store.read_if_present(KEY_FILE).await?;
        if archived.zip(stored_secret(self.database).await?).is_some_and(|(archived, kept)| archived[..] != kept.0) {
            return Err(damaged(KEY_FILE, "it differs from audit.privacy_key"));
        }
        for file in self.unknown_files().await? {
            self.read(&file).await?;
        }
        Ok(())
    }

    /// Adds the archive's requests that PostgreSQL lacks. Such erasures are open again.
    #[clicktally_proto::boxed]
    pub async fn reload(&self) -> Result<(), PrivacyError> {
        let files = self.unknown_files().await?;
        if !files.is_empty() {
            self.secret().await?;
        }
        for file in files {
            let (request, hashes) = self.read(&file).await?;
            let request = Request { is_open: request.kind == RequestKind::Erasure, ..request };
            save_request(self.database, &request, &hashes).await?;
        }
        Ok(())
    }

    async fn unknown_files(&self) -> Result<Vec<String>, PrivacyError> {
        let known: BTreeSet<String> = request_ids(self.database).await?.iter().map(|id| file_of(id)).collect();
        let mut files = self.store.files(FOLDER).await?;
        files.retain(|file| file.ends_with(".json") && !known.contains(file));
        if !files.is_empty() {
            // Without this file, a new key would be drawn, under which the hashes match no subject.
            self.store.read(KEY_FILE).await.map_err(|error| damaged(KEY_FILE, error))?;
        }
        Ok(files)
    }

    async fn read(&self, file: &str) -> Result<(Request, Vec<SubjectHash>), PrivacyError> {
        let content = self.store.read(file).await?;
        let RequestFile { request, hashes } = RequestFile::decode(file, &content)?;
        Ok((request, hashes_of(&hex::decode(hashes).map_err(|error| damaged(file, error))?)))
    }

    async fn save(&self, request: &Request, hashes: &[SubjectHash]) -> Result<(), PrivacyError> {
        let (file, bytes) = (file_of(&request.id), hashes.iter().flat_map(|hash| hash.0).collect::<Vec<u8>>());
        let content = RequestFile { request: request.clone(), hashes: hex::encode(bytes) }.encode();
        let content = content.map_err(|error| damaged(&file, error))?;
        self.store.put(&file, content.into()).await?;
        Ok(save_request(self.database, request, hashes).await?)
    }
}

fn file_of(id: &str) -> String {
    format!("{FOLDER}/{id}.json")
}

fn damaged(file: &str, cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> PrivacyError {
    PrivacyError::DamagedFile { file: file.to_owned(), source: cause.into() }
}
