//! A TCP proxy in this process, between nodes and a service. Its owner says what happens to the bytes.

use std::io;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Dropping it closes all connections.
#[derive(Debug)]
pub(crate) struct ServiceProxy {
    pub(crate) port: u16,
    _door: JoinSet<()>,
}

impl ServiceProxy {
    /// `relay` gets each connection of a node, and one to the service on the port `leads_to`.
    pub(crate) async fn open<Relayed: Future<Output = io::Result<()>> + Send>(
        leads_to: u16,
        relay: impl FnOnce(TcpStream, TcpStream) -> Relayed + Clone + Send + 'static,
    ) -> io::Result<ServiceProxy> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let (port, mut door) = (listener.local_addr()?.port(), JoinSet::new());
        door.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                // After any error the node opens another connection.
                let Ok((node, _)) = listener.accept().await else { continue };
                while connections.try_join_next().is_some() {}
                let relay = relay.clone();
                connections.spawn(async move {
                    #[allow(clippy::disallowed_methods)] // This is the network between the nodes and the service.
                    let service = TcpStream::connect(("127.0.0.1", leads_to)).await?;
                    node.set_nodelay(true)?;
                    service.set_nodelay(true)?;
                    relay(node, service).await
                });
            }
        });
        Ok(ServiceProxy { port, _door: door })
    }
}
