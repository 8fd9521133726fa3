//! The sample's data folder: `sample.toml` marks it, and holds the keys and the steps that are done.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clicktally_billing::proofs::read_key;
use clicktally_fraud::settings::Mode;
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::whole_file;
use serde::{Deserialize, Serialize};

use super::cast::Cast;
use super::clicks::SOURCE;
use super::program::Caller;
use crate::tools::key_files::{SIGNING_KEY_FILE, create_key, create_signing_keys, use_key_files};

const RECORD_FILE: &str = "sample.toml";
/// The environment outranks the nodes' files, so each of these would put the sample among other data.
const FOREIGN_DATA: [&str; 5] =
    ["POSTGRES__URL", "LOG__BROKERS", "ARCHIVE__LOCATION", "NODE__DATA_DIR", "ACCESS__FILE"];

pub struct Sample {
    pub(super) folder: PathBuf,
    pub(super) cast: Cast,
    pub(super) record: Record,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// Fixes the days of the history.
    pub(super) created_at_ms: UnixMillis,
    pub(super) done: BTreeSet<String>,
    keys: Vec<Key>,
}

#[derive(Serialize, Deserialize)]
struct Key {
    name: String,
    role: String,
    secret: String,
}

impl Sample {
    /// Fails if the folder holds the sample.
    pub fn require_absent(folder: &Path) -> anyhow::Result<()> {
        let is_sample = folder.join(RECORD_FILE).exists();
        ensure!(!is_sample, "{} holds the sample: add --sample, or give another --data-dir", folder.display());
        Ok(())
    }

    /// Opens the sample's folder, or claims an empty one, and creates the keys that it lacks.
    ///
    /// # Errors
    /// The folder holds other data, or the environment or the settings name other data.
    pub async fn open(folder: &Path, settings: Option<&Path>) -> anyhow::Result<Sample> {
        for name in FOREIGN_DATA.map(|key| format!("CLICKTALLY_{key}")) {
            ensure!(std::env::var_os(&name).is_none(), "{name} could mix the sample with real data: unset it");
        }
        let config = Config::load(settings)?;
        for (key, value) in [("archive.location", &config.archive.location), ("access.file", &config.access.file)] {
            ensure!(value.is_empty(), "{key} could mix the sample with real data: remove it from the settings");
        }
        std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        let path = folder.join(RECORD_FILE);
        let record = if path.exists() {
            let text = std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            // The parser's message would quote a key.
            let record = toml::from_str::<Record>(&text).ok();
            record.with_context(|| format!("{} is damaged: start with a new --data-dir", path.display()))?
        } else {
            ensure!(
                folder.read_dir()?.next().is_none(),
                "{} is not empty, and the sample must not mix with other data: give --data-dir a new folder",
                folder.display()
            );
            Record { created_at_ms: SystemClock.now_ms(), ..Record::default() }
        };
        let mut sample = Sample { folder: folder.canonicalize()?, cast: Cast::read()?, record };
        if !path.exists() {
            sample.save()?;
        }
        sample.create_keys().await?;
        Ok(sample)
    }

    async fn create_keys(&mut self) -> anyhow::Result<()> {
        let advertisers = self.cast.advertisers.iter().map(|advertiser| (advertiser.id.as_str(), "advertiser"));
        let staff = [("finance", "finance"), ("operator", "operator"), (SOURCE, "ad_server")];
        for (name, role) in advertisers.chain(staff) {
            if self.record.keys.iter().all(|key| key.name != name) {
                let secret = create_key(&self.folder, name, role).await?;
                self.record.keys.push(Key { name: name.to_owned(), role: role.to_owned(), secret });
                self.save()?;
            }
        }
        create_signing_keys(&self.folder, "sample.example").await
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        let path = self.folder.join(RECORD_FILE);
        whole_file::replace(&path, toml::to_string(&self.record)?.as_bytes(), whole_file::PRIVATE)
            .with_context(|| format!("writing {}", path.display()))
    }

    /// Sets what the sample needs of a node: keys, a seller, and fraud that leaves the bill.
    pub fn configure(&self, config: &mut Config) {
        use_key_files(&self.folder, config);
        config.fraud.mode = Mode::Enforce;
        let invoices = &mut config.invoices;
        invoices.key_file = self.folder.join(SIGNING_KEY_FILE).display().to_string();
        invoices.series = "SAMPLE".into();
        invoices.seller_name = "Sample Ads GmbH".into();
        invoices.seller_street = "Musterplatz 1".into();
        invoices.seller_city = "Musterstadt".into();
        invoices.seller_postal_code = "12345".into();
        invoices.seller_country = "DE".into();
        invoices.seller_vat_id = "DE123456789".into();
        invoices.seller_iban = "DE89 3704 0044 0532 0130 00".into();
        invoices.seller_bic = "COBADEFFXXX".into();
        invoices.vat_basis_points = Some(1_900);
        invoices.payment_text = "This invoice is a sample. Do not pay it.".into();
    }

    pub(super) fn caller(&self, url: &str, role: &str) -> anyhow::Result<Caller> {
        let key = self.record.keys.iter().find(|key| key.role == role);
        Caller::new(url, &key.with_context(|| format!("the sample has no key of the role {role}"))?.secret)
    }

    /// The keys, as lines for a person or as `NAME=VALUE`.
    pub fn key_lines(&self, url: &str, for_scripts: bool) -> anyhow::Result<Vec<String>> {
        let public_key = read_key(&self.folder.join(SIGNING_KEY_FILE))?.public().to_string();
        let line = |Key { name, role, secret }: &Key| match role.as_str() {
            _ if !for_scripts => format!("  {role:<11} {name:<19} {secret}"),
            "operator" => format!("CLICKTALLY_TOKEN={secret}"),
            "advertiser" => format!("SAMPLE_KEY_{}={secret}", name.to_uppercase().replace('-', "_")),
            _ => format!("SAMPLE_KEY_{}={secret}", role.to_uppercase()),
        };
        let mut lines: Vec<String> = self.record.keys.iter().map(line).collect();
        if for_scripts {
            lines.push(format!("SAMPLE_PUBLIC_KEY={public_key}"));
        } else {
            lines.insert(0, format!("The sample is ready. Open {url}/ and sign in with the first key:"));
            lines.push(format!("The public key of its proofs is {public_key}"));
        }
        Ok(lines)
    }
}
