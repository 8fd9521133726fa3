//! Gives every connection and every lock a deadline. A peer that is frozen or has lost power sends no reset.
//!
//! The driver cannot close a connection that waits for an answer. So a pool connects to a relay in this process, and
//! the relay holds the sockets. TLS still runs between the driver and the server.
//!
//! The connections of one pool form an *epoch*, whose name is their `application_name`. One more connection of the
//! epoch sends a heartbeat.
//!
//! * **A silent server.** If a heartbeat fails, the relay closes the epoch's sockets. Every query fails and is retried.
//! * **A silent client.** Some heartbeats terminate the sessions of epochs whose heartbeat has stopped. That releases
//!   their locks and rolls back their transactions, so the previous holder can commit nothing.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions, Executor, PgConnection};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, copy_buf, split};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);
/// A server that answers no heartbeat for this long is considered gone.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const PIECE_BYTES: usize = 64 * 1024;
/// A firewall may drop one connection and keep the others. Both ends notice that within 20 s.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(10)).with_interval(Duration::from_secs(2)).with_retries(5);
const SERVER_KEEPALIVE: &str =
    "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 2; SET tcp_keepalives_count = 5";

/// The limit is above [`SILENCE_MAX`] and a pause, so that a client that still runs gives up first.
const END_SILENT_SESSIONS: &str = "SELECT count(pg_terminate_backend(pid)) FROM (
        SELECT pid, max(state_change) OVER (PARTITION BY application_name) AS heard_at FROM pg_stat_activity
        WHERE datname = current_database() AND usename = session_user AND application_name LIKE 'clicktally pid=%'
    ) AS sessions WHERE heard_at < now() - interval '20 s'";
/// The sweep of silent sessions costs PostgreSQL milliseconds, so only one heartbeat in three runs it.
const HEARTBEATS_PER_SWEEP: u64 = 3;

/// The relay runs until this is dropped and its last connection has ended.
#[derive(Debug)]
pub(crate) struct Lifeline {
    shared: Arc<Shared>,
    /// The folder of the relay's socket, in Linux's abstract namespace.
    folder: String,
    _keep: oneshot::Sender<()>,
}

#[derive(Debug)]
struct Shared {
    /// Connection options for the server itself, bypassing the relay.
    options: Mutex<PgConnectOptions>,
    /// Unique among all clients of the server.
    name: String,
    epoch: watch::Sender<u64>,
    /// Why the last connection could not be opened. The driver sees only that the relay hung up.
    failure: Mutex<Option<String>>,
}

impl Lifeline {
    /// The relay has a thread of its own, so that a busy runtime delays no heartbeat.
    pub(crate) fn start(options: PgConnectOptions) -> io::Result<Lifeline> {
        #[allow(clippy::disallowed_methods)] // Processes on different machines must not draw the same name.
        let name = format!("clicktally pid={} {:016x}", std::process::id(), RandomState::new().hash_one(0));
        let folder = format!("\0{name}");
        let path = format!("{folder}/.s.PGSQL.{}", options.get_port());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let bound = {
            let _entered = runtime.enter();
            UnixListener::bind(path)
        };
        let listener = match bound {
            Ok(listener) => listener,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let (options, epoch) = (Mutex::new(options), watch::Sender::new(0));
        let shared = Arc::new(Shared { options, name, epoch, failure: Mutex::default() });
        let ((keep, dropped), served) = (oneshot::channel(), Arc::clone(&shared));
        std::thread::Builder::new().name("postgres-relay".into()).spawn(move || {
            runtime.block_on(serve(listener, served, dropped));
        })?;
        Ok(Lifeline { shared, folder, _keep: keep })
    }

    /// For the pool.
    pub(crate) fn options(&self) -> PgConnectOptions {
        self.shared.options.lock().clone().socket(&self.folder)
    }

    pub(crate) fn set_password(&self, password: &str) {
        let mut options = self.shared.options.lock();
        *options = options.clone().password(password);
    }

    /// Makes a new connection of the pool a member of the epoch.
    pub(crate) async fn enrol(&self, connection: &mut PgConnection) -> sqlx::Result<()> {
        self.shared.enrol(connection).await
    }

    /// Changes when all connections that are open now have been closed.
    pub(crate) fn epoch(&self) -> watch::Receiver<u64> {
        self.shared.epoch.subscribe()
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.shared.failure.lock().clone()
    }
}

async fn serve(listener: UnixListener, shared: Arc<Shared>, mut dropped: oneshot::Receiver<()>) {
    loop {
        let mut relays = JoinSet::new();
        tokio::select! {
            client = accept(&listener) => relays.spawn(relay(client, Arc::clone(&shared))),
            _ = &mut dropped => return,
        };
        let mut heartbeats = std::pin::pin!(shared.beat_until_lost());
        while !relays.is_empty() {
            tokio::select! {
                client = accept(&listener) => drop(relays.spawn(relay(client, Arc::clone(&shared)))),
                _ = relays.join_next() => {}
                reason = &mut heartbeats => {
                    tracing::warn!(reason, "lost the heartbeat of PostgreSQL; closing all connections to it");
                    *shared.failure.lock() = Some(reason);
                    relays.shutdown().await;
                }
            }
        }
        shared.epoch.send_modify(|epoch| *epoch += 1);
    }
}

/// An abstract socket has no permissions, so other processes are turned away here.
async fn accept(listener: &UnixListener) -> UnixStream {
    let is_own =
        |client: &UnixStream| client.peer_cred().is_ok_and(|peer| peer.pid() == std::process::id().try_into().ok());
    loop {
        match listener.accept().await {
            Ok((client, _)) if is_own(&client) => return client,
            Ok(_) => {}
            // The process may have run out of file descriptors.
            Err(_) => sleep(HEARTBEAT_EVERY).await,
        }
    }
}

async fn relay(mut client: UnixStream, shared: Arc<Shared>) {
    let options = shared.options.lock().clone();
    let (host, port) = (options.get_host(), options.get_port());
    let folder = options.get_socket().cloned().or_else(|| host.starts_with('/').then(|| host.into()));
    let relayed = async {
        if let Some(folder) = folder {
            let server = UnixStream::connect(folder.join(format!(".s.PGSQL.{port}"))).await?;
            shared.carry(&mut client, server).await;
            return Ok(());
        }
        #[allow(clippy::disallowed_methods)] // The only way to PostgreSQL; the heartbeat bounds it.
        let server = TcpStream::connect((host, port)).await?;
        server.set_nodelay(true)?;
        SockRef::from(&server).set_tcp_keepalive(&KEEPALIVE)?;
        shared.carry(&mut client, server).await;
        io::Result::Ok(())
    };
    if let Err(error) = relayed.await {
        *shared.failure.lock() = Some(error.to_string());
    }
}

impl Shared {
    /// Until either side has closed.
    async fn carry(&self, client: &mut UnixStream, server: impl AsyncRead + AsyncWrite) {
        *self.failure.lock() = None;
        let ((from_client, mut to_client), (from_server, mut to_server)) = (client.split(), split(server));
        let mut from_client = BufReader::with_capacity(PIECE_BYTES, from_client);
        let mut from_server = BufReader::with_capacity(PIECE_BYTES, from_server);
        tokio::select! {
            // The last answer of a server says why it has closed.
            biased;
            _ = copy_buf(&mut from_server, &mut to_client) => {}
            _ = copy_buf(&mut from_client, &mut to_server) => {}
        }
    }

    async fn enrol(&self, connection: &mut PgConnection) -> sqlx::Result<()> {
        // JIT compiles a query for each run, which takes longer than most of ours.
        let name = format!("{}.{}", self.name, *self.epoch.borrow());
        let settings = format!("SET jit = off; SET application_name = '{name}'; {SERVER_KEEPALIVE}");
        connection.execute(AssertSqlSafe(settings)).await.map(drop)
    }

    /// Returns why the epoch must end.
    async fn beat_until_lost(&self) -> String {
        let silence = || format!("it did not answer for {} s", SILENCE_MAX.as_secs());
        let mut connection = loop {
            let options = self.options.lock().clone().disable_statement_logging();
            let opened = async {
                let mut connection = options.connect().await?;
                self.enrol(&mut connection).await.map(|()| connection)
            };
            match timeout(SILENCE_MAX, opened).await {
                Ok(Ok(connection)) => break connection,
                // A refusal is an answer. The pool gets it too, and reports it.
                Ok(Err(_)) => sleep(HEARTBEAT_EVERY).await,
                Err(_) => return silence(),
            }
        };
        let mut sent = 0_u64;
        loop {
            sleep(HEARTBEAT_EVERY).await;
            let heartbeat = if sent.is_multiple_of(HEARTBEATS_PER_SWEEP) { END_SILENT_SESSIONS } else { "SELECT" };
            sent += 1;
            // No prepared statement, which a pooler could lose.
            match timeout(SILENCE_MAX, connection.execute(heartbeat)).await {
                Ok(Ok(_)) => {}
                // Class 57 ends the session. Any other refusal is an answer.
                Ok(Err(sqlx::Error::Database(refusal)))
                    if refusal.code().is_some_and(|code| !code.starts_with("57")) =>
                {
                    tracing::warn!(
                        reason = refusal.message(),
                        "cannot release the locks of silent nodes in PostgreSQL"
                    );
                }
                Ok(Err(error)) => return error.to_string(),
                Err(_) => return silence(),
            }
        }
    }
}
