//! Connecting to PostgreSQL.
//!
//! Connections have three roles. The *pool* ([`Database`]) serves short queries and transactions. A *lock session* is
//! one connection for as long as a duty lasts; it carries the binary COPY of its duty too. A *listener* waits for
//! notifications. A [`Lifeline`] gives all of them a deadline.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::next_move::NextMove;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPool, PgPoolOptions};
use sqlx::{Connection, Executor, Row};

use crate::error::{DatabaseError, next_move_of};
use crate::lifeline::Lifeline;
use crate::password_file::PasswordFile;

/// Connections one node may hold for billing, the window writer and the catalogue writer together.
const CONNECTIONS_MAX: u32 = 8;
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pool tests a connection when it is returned. One that is taken again within this time gets no second test.
const TRUSTED_IDLE: Duration = Duration::from_millis(50);
/// Two clients take turns so often to find a pooler.
const POOLER_ROUNDS: usize = 3;

/// What a pool of its own may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolLimits {
    pub connections_max: u32,
    /// How long a query waits for a free connection.
    pub acquire_timeout: Duration,
}

/// The advisory locks that any session held at one look.
#[derive(Debug)]
pub(crate) struct TakenLocks {
    pub(crate) numbers: Vec<i64>,
    pub(crate) seen_at: tokio::time::Instant,
}

/// A pool of connections. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Database {
    pool: PgPool,
    lifeline: Arc<Lifeline>,
    password_file: Option<Arc<PasswordFile>>,
    pub(crate) taken_locks: Arc<tokio::sync::Mutex<Option<TakenLocks>>>,
}

impl Database {
    /// Connects now, and leaves the schema as it is. Does not wait for a server that is down: the caller retries.
    ///
    /// # Errors
    /// `Unreachable` while the server is down; `Url` for a URL that is not one; `AccessRefused` for a wrong password or
    /// database; `UnknownIssuer`; `TransactionPooler`.
    #[clicktally_proto::boxed]
    pub async fn connect(url: &str) -> Result<Database, DatabaseError> {
        let limits = PoolLimits { connections_max: CONNECTIONS_MAX, acquire_timeout: ACQUIRE_TIMEOUT };
        let database = Database::connect_lazy(url, limits)?;
        match database.shares_sessions().await {
            Ok(false) => Ok(database),
            Ok(true) => Err(DatabaseError::TransactionPooler { address: database.address() }),
            Err(error) => Err(database.refused_or_unreachable(&error)),
        }
    }

    /// Connects at the first query, and leaves the schema as it is.
    ///
    /// # Errors
    /// `Url` for a URL that is not one.
    pub fn connect_lazy(url: &str, limits: PoolLimits) -> Result<Database, DatabaseError> {
        assert!(limits.connections_max > 0, "a pool without a connection would answer nothing");
        let (options, password_file) = options_of(url)?;
        let address = address_of(&options);
        let lifeline = Lifeline::start(options);
        let lifeline = Arc::new(lifeline.map_err(|e| DatabaseError::Unreachable { address, detail: e.to_string() })?);
        let enrolling = Arc::clone(&lifeline);
        let pool = PgPoolOptions::new().max_connections(limits.connections_max).acquire_timeout(limits.acquire_timeout);
        let pool = pool.test_before_acquire(false).before_acquire(|connection, used| {
            Box::pin(async move { Ok(used.idle_for < TRUSTED_IDLE || connection.ping().await.is_ok()) })
        });
        let pool = pool.after_connect(move |connection, _| {
            let lifeline = Arc::clone(&enrolling);
            Box::pin(async move { lifeline.enrol(connection).await })
        });
        Ok(Database {
            pool: pool.connect_lazy_with(lifeline.options()),
            lifeline,
            password_file,
            taken_locks: Arc::default(),
        })
    }

    /// Advisory locks, `LISTEN` and temporary tables belong to a session. A pooler in transaction mode moves a client
    /// between sessions, and lets two clients use one.
    async fn shares_sessions(&self) -> Result<bool, sqlx::Error> {
        // Prepares no statement, which such a pooler could lose.
        async fn backend_of(client: &mut PgConnection) -> Result<i32, sqlx::Error> {
            client.fetch_one("SELECT pg_backend_pid()").await?.try_get(0)
        }
        let (mut one, mut other) = (self.pool().acquire().await?, self.pool().acquire().await?);
        let mut rounds = Vec::new();
        for _ in 0..POOLER_ROUNDS {
            rounds.push((backend_of(&mut one).await?, backend_of(&mut other).await?));
        }
        Ok(rounds.iter().any(|round| round.0 == round.1 || *round != rounds[0]))
    }

    /// Waiting does not correct a wrong password; anything else about a new connection may pass.
    fn refused_or_unreachable(&self, error: &sqlx::Error) -> DatabaseError {
        let (address, detail) = (self.address(), self.lifeline.failure().unwrap_or_else(|| error.to_string()));
        match next_move_of(error) {
            // The driver passes on the TLS library's error only as an I/O error.
            NextMove::Retry if detail.contains("UnknownIssuer") => DatabaseError::UnknownIssuer { address },
            NextMove::Retry => DatabaseError::Unreachable { address, detail },
            NextMove::Reject | NextMove::Halt => DatabaseError::AccessRefused { address, detail },
        }
    }

    pub(crate) fn lifeline(&self) -> &Lifeline {
        &self.lifeline
    }

    /// `table`: with its schema.
    pub(crate) async fn has_table(&self, table: &str) -> Result<bool, DatabaseError> {
        Ok(sqlx::query_scalar("SELECT to_regclass($1) IS NOT NULL").bind(table).fetch_one(self.pool()).await?)
    }

    /// The host and the port, for messages.
    pub fn address(&self) -> String {
        address_of(&self.pool.connect_options())
    }

    pub(crate) fn pool(&self) -> &PgPool {
        if let Some(file) = &self.password_file {
            let renew = |password: &str| {
                self.lifeline.set_password(password);
                self.pool.set_connect_options(self.lifeline.options());
            };
            // While the file is away, the last password counts. If that is wrong by now, the server says so.
            let _ = file.if_changed(renew);
        }
        &self.pool
    }

    /// A connection that the pool forgets: what it holds (a lock, a temporary table) ends with it, and never reaches
    /// the next user of the pool.
    pub(crate) async fn detached(&self) -> Result<PgConnection, DatabaseError> {
        Ok(self.pool().acquire().await?.detach())
    }
}

fn address_of(options: &PgConnectOptions) -> String {
    let (host, port) = (options.get_host(), options.get_port());
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn options_of(url: &str) -> Result<(PgConnectOptions, Option<Arc<PasswordFile>>), DatabaseError> {
    // The driver accepts any scheme.
    if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
        return Err(DatabaseError::Url("it must begin with postgres://".to_owned()));
    }
    let mut url = url::Url::parse(url).map_err(|e| DatabaseError::Url(e.to_string()))?;
    let password_file = PasswordFile::take_from(&mut url);
    // The driver keeps the brackets, which the resolver, TLS and `.pgpass` reject. A later `host` still wins.
    if let Some(url::Host::Ipv6(address)) = url.host() {
        let given: Vec<_> = url.query_pairs().into_owned().collect();
        url.query_pairs_mut().clear().append_pair("host", &address.to_string()).extend_pairs(given);
    }
    let mut options = PgConnectOptions::from_str(url.as_str()).map_err(|e| DatabaseError::Url(e.to_string()))?;
    if let Some(file) = &password_file {
        file.if_changed(|password| options = options.clone().password(password))?;
    }
    // PgBouncer refuses this parameter, and no float of ours travels as text.
    Ok((options.application_name("clicktally").extra_float_digits(None), password_file.map(Arc::new)))
}
