//! `[admin]`: a port for operators alone.

use super::bound::{OPTIONAL_FILE, OPTIONAL_LISTEN_ADDRESS};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["admin"] pub struct AdminSection {
        /// A second HTTP interface, for clients with a certificate. The routes of operators, `/metrics` among them, are
        /// then answered there alone.
        pub listen: String = String::new(), in OPTIONAL_LISTEN_ADDRESS;
        /// The certificates that may sign those of operators, as PEM. Use others than in `cluster.tls_ca`, or an
        /// operator could act as a node.
        pub tls_ca: String = String::new(), in OPTIONAL_FILE;
        /// The chain that this interface shows, as PEM. A change of the three files counts within seconds.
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
