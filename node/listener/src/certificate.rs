//! The certificate of an interface, and its key.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clicktally_raft_store::peers::transport::PeerTls;
use parking_lot::RwLock;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig, SupportedProtocolVersion};

use crate::expiry;
use crate::followed_files::{FollowedFiles, text_of};

/// What new connections are answered with.
#[derive(Debug, Clone)]
pub struct Certificate(Arc<RwLock<Arc<ServerConfig>>>);

impl Certificate {
    pub(crate) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.read())
    }
}

/// The texts of the files.
#[derive(PartialEq, Eq)]
struct Contents {
    chain: String,
    key: String,
    /// The certificates that may sign those of clients. `None`: clients show none.
    client_ca: Option<String>,
}

/// The certificate in force, and the files that it follows.
pub struct CertificateWatch {
    certificate: Certificate,
    chain: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
    contents: Contents,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl Contents {
    fn read(chain: &Path, key: &Path, client_ca: Option<&Path>) -> anyhow::Result<Contents> {
        Ok(Contents { chain: text_of(chain)?, key: text_of(key)?, client_ca: client_ca.map(text_of).transpose()? })
    }
}

impl CertificateWatch {
    /// The files are PEM: a chain that begins with the certificate of this node, and its key. `None` if they are not
    /// configured: then the interface is not encrypted.
    ///
    /// # Errors
    /// A file cannot be used, or the key belongs to another certificate.
    pub fn open(chain: &str, key: &str) -> anyhow::Result<Option<CertificateWatch>> {
        if chain.is_empty() {
            return Ok(None);
        }
        CertificateWatch::read(chain.into(), key.into(), None).inspect(CertificateWatch::show_expiry).map(Some)
    }

    /// The same for an interface whose clients must show a certificate as well, signed by one of `client_ca`.
    ///
    /// # Errors
    /// As [`CertificateWatch::open`].
    pub fn mutual(chain: &str, key: &str, client_ca: &str) -> anyhow::Result<CertificateWatch> {
        CertificateWatch::read(chain.into(), key.into(), Some(client_ca.into())).inspect(CertificateWatch::show_expiry)
    }

    fn read(chain: PathBuf, key: PathBuf, client_ca: Option<PathBuf>) -> anyhow::Result<CertificateWatch> {
        let contents = Contents::read(&chain, &key, client_ca.as_deref())?;
        let versions = vec![&TLS13];
        let certificate = Certificate(Arc::new(RwLock::new(config_of(&contents, &versions)?)));
        Ok(CertificateWatch { certificate, chain, key, client_ca, contents, versions })
    }

    /// Accepts TLS 1.2 beside 1.3 from now on. Its cipher suites all have forward secrecy and authenticated encryption.
    ///
    /// # Errors
    /// As [`CertificateWatch::open`].
    pub fn allow_tls_1_2(&mut self) -> anyhow::Result<()> {
        self.versions = vec![&TLS13, &TLS12];
        *self.certificate.0.write() = config_of(&self.contents, &self.versions)?;
        Ok(())
    }

    /// The same files, for calls to nodes that ask for them. `None` unless it is [`CertificateWatch::mutual`].
    pub(crate) fn as_client(&self) -> Option<PeerTls> {
        let Contents { chain, key, client_ca } = &self.contents;
        Some(PeerTls { ca: client_ca.clone()?.into(), identity: format!("{key}\n{chain}").into() })
    }

    pub fn certificate(&self) -> Certificate {
        self.certificate.clone()
    }

    fn show_expiry(&self) {
        expiry::show(&self.chain, &self.contents.chain);
        if let (Some(file), Some(pem)) = (&self.client_ca, &self.contents.client_ca) {
            expiry::show(file, pem);
        }
    }
}

impl FollowedFiles for CertificateWatch {
    fn look(&mut self) -> anyhow::Result<bool> {
        let contents = Contents::read(&self.chain, &self.key, self.client_ca.as_deref())?;
        let has_changed = contents != self.contents;
        if has_changed {
            *self.certificate.0.write() = config_of(&contents, &self.versions)?;
            self.contents = contents;
            self.show_expiry();
        }
        Ok(has_changed)
    }
}

fn config_of(contents: &Contents, versions: &[&'static SupportedProtocolVersion]) -> anyhow::Result<Arc<ServerConfig>> {
    let chain = CertificateDer::pem_slice_iter(contents.chain.as_bytes()).collect::<Result<Vec<_>, _>>();
    let chain = chain.context("the certificate (tls_certificate) must be a chain as PEM")?;
    let key = PrivateKeyDer::from_pem_slice(contents.key.as_bytes());
    // The library's error could repeat a part of the key.
    let key = key.ok().context("the key (tls_key) must be a private key as PEM")?;
    let provider = Arc::new(ring::default_provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(versions)?;
    let config = match &contents.client_ca {
        None => config.with_no_client_auth(),
        Some(ca) => {
            let mut roots = RootCertStore::empty();
            for certificate in CertificateDer::pem_slice_iter(ca.as_bytes()) {
                roots.add(certificate.context("tls_ca must be certificates as PEM")?)?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
            config.with_client_cert_verifier(verifier.context("tls_ca must have a certificate")?)
        }
    };
    let mut config = config.with_single_cert(chain, key).context("tls_certificate and tls_key must belong together")?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
