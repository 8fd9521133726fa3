//! Certificates for a system on this machine. Nodes and operators have an authority each, so neither can act as the
//! other. The keys of the authorities are never stored, so nothing else is ever signed with them.

use std::path::Path;

use anyhow::Context;
use clicktally_node::config::Config;
use clicktally_runtime::whole_file::{self, PRIVATE, PUBLIC};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};

/// The names of PEM files.
#[derive(Debug, Clone)]
pub struct LocalCertificates {
    /// What clients must trust.
    pub nodes_ca: String,
    /// The certificate of all nodes, with its key.
    pub node: String,
    pub operators_ca: String,
    /// The certificate for the admin ports, with its key.
    pub operator: String,
}

impl LocalCertificates {
    /// Makes those that the folder lacks. They hold for loopback alone, and do not expire.
    pub fn of(folder: &Path) -> anyhow::Result<LocalCertificates> {
        let ensure = |holder: &str| -> anyhow::Result<[String; 2]> {
            let (authority, identity) =
                (folder.join(format!("{holder}s-ca.pem")), folder.join(format!("{holder}.pem")));
            if !authority.exists() || !identity.exists() {
                std::fs::create_dir_all(folder)?;
                make(holder, &authority, &identity)?;
            }
            Ok([authority, identity].map(|file| file.display().to_string()))
        };
        let place = || format!("making certificates in {}", folder.display());
        let [nodes_ca, node] = ensure("node").with_context(place)?;
        let [operators_ca, operator] = ensure("operator").with_context(place)?;
        Ok(LocalCertificates { nodes_ca, node, operators_ca, operator })
    }

    /// Replaces those of the folder, so that a damaged file never stops a start.
    pub(super) fn anew(folder: &Path) -> anyhow::Result<LocalCertificates> {
        let _ = std::fs::remove_dir_all(folder);
        LocalCertificates::of(folder)
    }

    pub(super) fn secure_peers(&self, Config { cluster, .. }: &mut Config) {
        (cluster.tls_certificate, cluster.tls_key) = (self.node.clone(), self.node.clone());
        cluster.tls_ca.clone_from(&self.nodes_ca);
    }

    /// Encrypts all three interfaces of a node.
    pub(super) fn secure(&self, config: &mut Config) {
        self.secure_peers(config);
        let Config { node, admin, .. } = config;
        let identity = || (self.node.clone(), self.node.clone());
        (node.tls_certificate, node.tls_key) = identity();
        (admin.tls_certificate, admin.tls_key) = identity();
        admin.tls_ca.clone_from(&self.operators_ca);
    }
}

fn make(holder: &str, authority_file: &Path, identity_file: &Path) -> anyhow::Result<()> {
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, format!("clicktally local {holder}s"));
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;

    let mut own = CertificateParams::new(["127.0.0.1", "localhost"].map(str::to_owned))?;
    own.distinguished_name.push(DnType::CommonName, holder);
    own.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    let identity = own.signed_by(&key, &authority)?.pem() + &key.serialize_pem();
    whole_file::replace(authority_file, authority.pem().as_bytes(), PUBLIC)?;
    Ok(whole_file::replace(identity_file, identity.as_bytes(), PRIVATE)?)
}
