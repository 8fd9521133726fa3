//! The files that a configuration names.

use clicktally_fraud::settings::Mode;
use url::Url;

use super::{Config, Role};

/// The parameters of `[postgres] url` that name a file, in each spelling that the driver accepts.
const POSTGRES_FILES: [&str; 8] =
    ["password_file", "sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];

impl Config {
    /// Each setting that names a file or folder which must exist, with that path.
    pub fn named_files(&self) -> Vec<(String, String)> {
        let Config { node, cluster, admin, log, anomalies, webhooks, invoices, region, .. } = self;
        let single = [
            ("node.tls_certificate", &node.tls_certificate),
            ("node.tls_key", &node.tls_key),
            ("cluster.tls_ca", &cluster.tls_ca),
            ("cluster.tls_certificate", &cluster.tls_certificate),
            ("cluster.tls_key", &cluster.tls_key),
            ("admin.tls_ca", &admin.tls_ca),
            ("admin.tls_certificate", &admin.tls_certificate),
            ("admin.tls_key", &admin.tls_key),
            ("access.file", &self.access.file),
            ("log.ca_file", &log.ca_file),
            ("log.certificate_file", &log.certificate_file),
            ("log.key_file", &log.key_file),
            ("log.password_file", &log.password_file),
            ("capture.places_file", &self.capture.places_file),
            ("capture.link_keys", &self.capture.link_keys),
            ("anomalies.webhook_url_file", &anomalies.webhook_url_file),
            ("anomalies.webhook_secret_file", &anomalies.webhook_secret_file),
            ("webhooks.url_file", &webhooks.url_file),
            ("webhooks.secret_file", &webhooks.secret_file),
            ("billing.alert_url_file", &self.billing.alert_url_file),
            ("invoices.key_file", &invoices.key_file),
            ("invoices.font_folder", &invoices.font_folder),
            ("region.primary_key_file", &region.primary_key_file),
            ("region.primary_ca", &region.primary_ca),
        ];
        let set = single.into_iter().filter(|(_, file)| !file.is_empty());
        let mut files: Vec<(String, String)> = set.map(|(key, file)| (key.to_owned(), file.clone())).collect();
        if let Ok(url) = Url::parse(&self.postgres.url) {
            let named = url.query_pairs().into_owned().filter(|(name, _)| POSTGRES_FILES.contains(&name.as_str()));
            files.extend(named.map(|(name, file)| (format!("postgres.url ({name})"), file)));
        }
        // A node reads no list in this mode.
        if self.fraud.mode() != Mode::Off {
            files.extend(self.fraud.list_files_by_key().map(|(key, file)| (format!("fraud.{key}"), file.clone())));
        }
        files
    }

    /// Whether this node reads the file of a setting. Nodes may share a configuration without sharing its secrets.
    pub fn reads_file(&self, setting: &str) -> bool {
        match setting.split_once('.') {
            Some(("admin", _)) => !self.admin.listen.is_empty(),
            Some(("anomalies", _)) => self.has(Role::Serve) && self.anomalies.enabled,
            Some(("webhooks", _)) => self.has(Role::Serve) && !self.region.is_secondary(),
            // One role signs with the key, and the other shows its public half on invoices.
            Some(("invoices", "key_file")) => self.has(Role::Archive) || self.has(Role::Serve),
            Some(("region", _)) => self.region.is_secondary(),
            _ => true,
        }
    }
}
