//! The interface between nodes, with or without TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use clicktally_raft_store::peers::transport::{
    HttpTransport, PeerCall, PeerReply, PeerTarget, PeerTransport, TransportError,
};
use clicktally_raft_store::store::RaftStore;
use parking_lot::RwLock;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use crate::certificate::CertificateWatch;
use crate::followed_files::FollowedFiles;
use crate::tls_listener::TlsListener;

/// With TLS both sides show a certificate, so only nodes take part.
pub struct PeerInterface {
    cluster: String,
    transport: Arc<NewestTransport>,
    files: Option<CertificateWatch>,
}

struct NewestTransport {
    /// Replaced when the certificate changes. A call that has begun ends on its old connection.
    newest: RwLock<Arc<HttpTransport>>,
    runtime: Handle,
}

impl PeerTransport for NewestTransport {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a> {
        let transport = Arc::clone(&self.newest.read());
        if Handle::try_current().is_ok_and(|current| current.id() == self.runtime.id()) {
            return Box::pin(async move { transport.call(to, call, body, deadline).await });
        }
        // A connection stays on the runtime of the call that opened it.
        let target = to.clone();
        let called = self.runtime.spawn(async move { transport.call(&target, call, body, deadline).await });
        Box::pin(
            async move { called.await.map_err(|error| TransportError::Lost(to.address.clone(), error.to_string()))? },
        )
    }
}

impl PeerInterface {
    /// `name` is the cluster's. `runtime` drives all connections.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn open(name: &str, files: Option<CertificateWatch>, runtime: Handle) -> anyhow::Result<PeerInterface> {
        let first = HttpTransport::with_tls(name, files.as_ref().and_then(CertificateWatch::as_client).as_ref())?;
        let transport = Arc::new(NewestTransport { newest: RwLock::new(Arc::new(first)), runtime });
        Ok(PeerInterface { cluster: name.to_owned(), transport, files })
    }

    pub fn transport(&self) -> Arc<dyn PeerTransport> {
        Arc::clone(&self.transport) as _
    }

    /// Answers peers until the store shuts down.
    pub fn serve(&self, store: &RaftStore, listener: TcpListener) -> io::Result<()> {
        let _entered = self.transport.runtime.enter();
        let listener = TcpListener::from_std(listener.into_std()?)?;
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
            *self.transport.newest.write() =
                Arc::new(HttpTransport::with_tls(&self.cluster, files.as_client().as_ref())?);
        }
        Ok(has_changed)
    }
}
