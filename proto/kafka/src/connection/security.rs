//! How a connection to a broker is protected.
//!
//! There are two ways to a broker, and both ask this module: the client library for its settings, and the direct
//! fetcher for its socket and its login.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::password::Password;
use super::scram::ScramHash;

/// An encrypted connection, and who this client is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecureConnection {
    /// The certificates that may sign those of the brokers, as PEM. `None`: those that this machine trusts.
    pub ca_file: Option<PathBuf>,
    /// `None`: the brokers ask for no login.
    pub login: Option<Login>,
    /// `None`: the brokers ask for no certificate.
    pub certificate: Option<ClientCertificate>,
}

/// Files with PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCertificate {
    pub chain_file: PathBuf,
    pub key_file: PathBuf,
}

/// A user of the brokers. Refuses to print its password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub mechanism: SaslMechanism,
    pub user: String,
    pub password: Password,
    /// SASL extensions of OAUTHBEARER by name (RFC 7628, section 3.1). Other mechanisms ignore them.
    pub extensions: BTreeMap<String, String>,
}

impl Login {
    pub fn plain(user: &str, password: &str) -> Login {
        let (user, password) = (user.to_owned(), Password::Given(password.to_owned()));
        Login { mechanism: SaslMechanism::Plain, user, password, extensions: BTreeMap::new() }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({}, {})", self.user, self.mechanism.name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SaslMechanism {
    #[default]
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    /// Sends the password itself, so it needs encryption all the more.
    Plain,
    #[serde(rename = "oauthbearer")]
    OAuthBearer,
}

impl SaslMechanism {
    /// As Kafka spells it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
            SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// `None`: the mechanism is no SCRAM.
    pub(crate) fn scram(self) -> Option<ScramHash> {
        match self {
            SaslMechanism::ScramSha512 => Some(ScramHash::Sha512),
            SaslMechanism::ScramSha256 => Some(ScramHash::Sha256),
            SaslMechanism::Plain | SaslMechanism::OAuthBearer => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // Made once for each client.
pub(super) enum Security {
    /// Neither encrypted nor authenticated.
    Plaintext,
    /// Authenticated but not encrypted, for brokers on this machine.
    Local(Login),
    Secure(SecureConnection),
}

/// A connection to a broker, encrypted or not.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug> Stream for T {}

impl Security {
    pub(super) fn login(&self) -> Option<&Login> {
        match self {
            Security::Plaintext => None,
            Security::Local(login) => Some(login),
            Security::Secure(secure) => secure.login.as_ref(),
        }
    }

    /// Settings of the client library.
    pub(super) fn settings(&self) -> Vec<(&'static str, String)> {
        let login = self.login();
        let protocol = match self {
            Security::Plaintext => "plaintext",
            Security::Local(_) => "sasl_plaintext",
            Security::Secure(_) if login.is_some() => "sasl_ssl",
            Security::Secure(_) => "ssl",
        };
        let mut settings = vec![("security.protocol", protocol.to_owned())];
        if let Security::Secure(SecureConnection { ca_file, certificate, .. }) = self {
            // `probe` looks where distributions keep the certificates that a machine trusts.
            let ca_file = ca_file.as_ref().map_or_else(|| "probe".to_owned(), |file| file.display().to_string());
            settings.push(("ssl.ca.location", ca_file));
            if let Some(ClientCertificate { chain_file, key_file }) = certificate {
                settings.push(("ssl.certificate.location", chain_file.display().to_string()));
                settings.push(("ssl.key.location", key_file.display().to_string()));
            }
        }
        settings.extend(login.map(|login| ("sasl.mechanisms", login.mechanism.name().to_owned())));
        let has_password = |login: &&Login| login.mechanism != SaslMechanism::OAuthBearer;
        if let Some(Login { user, password, .. }) = login.filter(has_password) {
            settings.push(("sasl.username", user.clone()));
            // Without a password the library makes no client, so the caller gets an error as well.
            let password =
                password.current().inspect_err(|reason| tracing::error!(reason, "no Kafka client can log in"));
            settings.extend(password.map(|password| ("sasl.password", password)));
        }
        settings
    }

    /// `address`: `host:port`.
    ///
    /// # Errors
    /// `InvalidData` if the broker's certificate does not fit.
    pub(super) async fn open_stream(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        // This is the gate of the Log seam.
        #[allow(clippy::disallowed_methods)]
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let Security::Secure(secure) = self else { return Ok(Box::new(stream)) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(invalid)?;
        Ok(Box::new(TlsConnector::from(secure.client_config()?).connect(name, stream).await?))
    }
}

impl SecureConnection {
    fn client_config(&self) -> io::Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        match &self.ca_file {
            Some(file) => {
                let pem = read(file)?;
                for certificate in CertificateDer::pem_slice_iter(&pem) {
                    roots.add(certificate.map_err(invalid)?).map_err(invalid)?;
                }
            }
            None => {
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
        }
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().map_err(invalid)?;
        let config = config.with_root_certificates(roots);
        let Some(ClientCertificate { chain_file, key_file }) = &self.certificate else {
            return Ok(Arc::new(config.with_no_client_auth()));
        };
        let chain = CertificateDer::pem_slice_iter(&read(chain_file)?).collect::<Result<_, _>>().map_err(invalid)?;
        let key = PrivateKeyDer::from_pem_slice(&read(key_file)?).map_err(invalid)?;
        Ok(Arc::new(config.with_client_auth_cert(chain, key).map_err(invalid)?))
    }
}

fn read(file: &Path) -> io::Result<Vec<u8>> {
    std::fs::read(file).map_err(|error| invalid(format!("cannot read {}: {error}", file.display())))
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_reaches_the_client_library_and_no_log() {
        let login = Login {
            mechanism: SaslMechanism::Plain,
            user: "me".into(),
            password: Password::Given("hunter2".into()),
            extensions: BTreeMap::new(),
        };
        let security = Security::Secure(SecureConnection { ca_file: None, login: Some(login), certificate: None });
        assert!(security.settings().contains(&("sasl.password", "hunter2".to_owned())));
        assert!(!format!("{security:?}").contains("hunter2"));
    }
}
