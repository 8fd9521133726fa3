//! `[admin]`: a port for operators alone.

use super::bound::{OPTIONAL_FILE, OPTIONAL_LISTEN_ADDRESS};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["admin"] pub struct AdminSection {
        /// A second HTTP interface, for clients with a certificate. Operator routes, including `/metrics`, are then
        /// served only there.
        pub listen: String = String::new(), in OPTIONAL_LISTEN_ADDRESS;
        /// The CA certificates for operators' client certificates, as PEM. Use a different CA from `cluster.tls_ca`, or
        /// an operator could act as a node.
        pub tls_ca: String = String::new(), in OPTIONAL_FILE;
        /// The certificate chain of this interface, as PEM. A change to the three files takes effect within seconds.
        pub tls_certificate: String = String::new(), in OPTIONAL_FILE;
        /// Its private key, as PEM.
        pub tls_key: String = String::new(), in OPTIONAL_FILE;
    }
}

impl AdminSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        let files = [&self.tls_ca, &self.tls_certificate, &self.tls_key];
        if files.iter().any(|file| file.is_empty() != self.listen.is_empty()) {
            return invalid("admin.listen, tls_ca, tls_certificate and tls_key must all be set, or none");
        }
        Ok(())
    }
}
