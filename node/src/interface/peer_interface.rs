//! The interface between nodes, with or without TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use clicktally_raft_store::peers::transport::{HttpTransport, PeerCall, PeerReply, PeerTarget, PeerTransport};
use clicktally_raft_store::store::RaftStore;
use parking_lot::RwLock;
use tokio::net::TcpListener;

use super::certificate::CertificateWatch;
use super::followed_files::FollowedFiles;
use super::tls_listener::TlsListener;
use crate::config::ClusterSection;

/// With TLS both sides show a certificate, so only nodes take part.
pub struct PeerInterface {
    cluster: String,
    transport: Arc<NewestTransport>,
    files: Option<CertificateWatch>,
}

/// Replaced when the certificate changes. A call that has begun ends on its old connection.
struct NewestTransport(RwLock<Arc<HttpTransport>>);

impl PeerTransport for NewestTransport {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a> {
        let transport = Arc::clone(&self.0.read());
        Box::pin(async move { transport.call(to, call, body, deadline).await })
    }
}

impl PeerInterface {
    /// # Errors
    /// A file cannot be used.
    pub fn open(cluster: &ClusterSection) -> anyhow::Result<PeerInterface> {
        let (name, files) = (&cluster.name, CertificateWatch::of_cluster(cluster)?);
        let first = HttpTransport::with_tls(name, files.as_ref().and_then(CertificateWatch::as_client).as_ref())?;
        let transport = Arc::new(NewestTransport(RwLock::new(Arc::new(first))));
        Ok(PeerInterface { cluster: name.clone(), transport, files })
    }

    pub fn transport(&self) -> Arc<dyn PeerTransport> {
        Arc::clone(&self.transport) as _
    }

    /// Answers peers until the store shuts down.
    pub fn serve(&self, store: &RaftStore, listener: TcpListener) -> io::Result<()> {
        match &self.files {
            Some(files) => store.serve(TlsListener::start(listener, files.certificate())?),
            None => store.serve(listener),
        }
        Ok(())
    }
}

impl FollowedFiles for PeerInterface {
    fn look(&mut self) -> anyhow::Result<bool> {
        let Some(files) = &mut self.files else { return Ok(false) };
        let has_changed = files.look()?;
        if has_changed {
            *self.transport.0.write() = Arc::new(HttpTransport::with_tls(&self.cluster, files.as_client().as_ref())?);
        }
        Ok(has_changed)
    }
}
