//! Runs an Apache Kafka broker (KRaft, combined with its controller) in a data directory. A second one can join it.
//!
//! On restart: data, port and cluster id stay the same, so clients reconnect by themselves.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::child::{Child, ChildSpec, tail};
use crate::error::EmbeddedError;
use crate::password_file::{read_or_draw_password, store_password};
use crate::quick_start::QuickStart;
use crate::{kafka_checkpoints, kafka_jars, port};

/// The cluster id is fixed, so restarts need no bookkeeping. A foreign data directory has another id.
const CLUSTER_ID: &str = "Y2xpY2t0YWxseS1sb2ctMQ";
const PASSWORD_FILE: &str = "password";
const READY_LINE: &str = "Kafka Server started";
const TEST_READY_DEADLINE: Duration = Duration::from_secs(90);
const STOP_DEADLINE: Duration = Duration::from_secs(30);
/// Java writes its archive of classes as it stops. If that is cut short, every later broker starts without one.
const ARCHIVING_DEADLINE: Duration = Duration::from_secs(300);

#[derive(Debug, Clone)]
pub struct KafkaOptions {
    pub data_dir: PathBuf,
    /// `None` means the port that this directory used last time if it is free, else any free port.
    pub port: Option<u16>,
    /// Size of the Java heap in MiB.
    pub heap_mb: u32,
    /// Starts fast and uses little memory (C1 compiler only) at half the throughput, which suits tests.
    pub is_short_lived: bool,
    /// A broker that is not ready after this time is killed. `Duration::MAX` lets a recovery take as long as it needs,
    /// because the next start would have to repeat it.
    pub ready_deadline: Duration,
    /// The ports of the broker and of the controller ask for [`Kafka::USER`] and [`Kafka::password`], by SASL PLAIN.
    pub has_password: bool,
    /// Another port, for clients that encrypt and log in.
    pub secure: Option<SecureListener>,
    /// Further lines of `server.properties`. They override the others.
    pub properties: String,
}

/// A port of a broker with TLS and SASL. Users of SCRAM are made by Kafka's own `ConfigCommand`.
#[derive(Debug, Clone)]
pub struct SecureListener {
    pub port: u16,
    /// A private key (PKCS #8) and its certificate, as PEM in one file.
    pub key_and_certificate: PathBuf,
    /// A user of the mechanism PLAIN, and its password. Neither may have quotes or backslashes.
    pub plain_user: (String, String),
}

impl SecureListener {
    fn properties(&self) -> String {
        let (user, password) = &self.plain_user;
        let module = "org.apache.kafka.common.security";
        format!(
            "\
listener.name.secure.ssl.keystore.type=PEM
listener.name.secure.ssl.keystore.location={pem}
listener.name.secure.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.secure.plain.sasl.jaas.config={module}.plain.PlainLoginModule required user_{user}=\"{password}\";
listener.name.secure.scram-sha-256.sasl.jaas.config={module}.scram.ScramLoginModule required;
listener.name.secure.scram-sha-512.sasl.jaas.config={module}.scram.ScramLoginModule required;
",
            pem = self.key_and_certificate.display(),
        )
    }
}

impl KafkaOptions {
    /// Options for a test: small heap, fast start, any free port.
    pub fn for_tests(data_dir: impl Into<PathBuf>) -> KafkaOptions {
        KafkaOptions {
            data_dir: data_dir.into(),
            port: None,
            heap_mb: 256,
            is_short_lived: true,
            ready_deadline: TEST_READY_DEADLINE,
            has_password: false,
            secure: None,
            properties: String::new(),
        }
    }

    /// Options for the only broker of a small installation. No replica has its records, so it syncs each write to the
    /// disk before it acknowledges it. Its traffic never repays the memory of Java's optimising compiler.
    pub fn only_copy(data_dir: impl Into<PathBuf>) -> KafkaOptions {
        let properties = "log.flush.interval.messages=1\n".to_owned();
        KafkaOptions {
            properties,
            ready_deadline: Duration::MAX,
            has_password: true,
            ..KafkaOptions::for_tests(data_dir)
        }
    }

    /// Options for a broker that carries load for a while.
    pub fn serving(data_dir: impl Into<PathBuf>) -> KafkaOptions {
        KafkaOptions {
            data_dir: data_dir.into(),
            port: None,
            heap_mb: 512,
            is_short_lived: false,
            ready_deadline: Duration::MAX,
            has_password: false,
            secure: None,
            properties: String::new(),
        }
    }
}

/// A running or stopped broker. Dropping it kills the process; [`Kafka::stop`] ends it in order.
#[derive(Debug)]
pub struct Kafka {
    options: KafkaOptions,
    port: u16,
    password: Option<String>,
    /// The port of the controller.
    controller: u16,
    /// Another process is the controller.
    is_second: bool,
    /// Where Java archives the classes it has loaded when it ends.
    archive: Option<PathBuf>,
    child: Option<Child>,
}

impl Kafka {
    pub const USER: &str = "clicktally";

    /// Formats the directory if it is empty, starts the broker, and returns once it accepts clients.
    pub async fn start(options: KafkaOptions) -> Result<Kafka, EmbeddedError> {
        Kafka::start_archiving(options, None).await
    }

    /// The same. An orderly stop then leaves an archive of the classes that Java has loaded.
    pub(crate) async fn start_archiving(
        options: KafkaOptions,
        archive: Option<PathBuf>,
    ) -> Result<Kafka, EmbeddedError> {
        let mut kafka = Kafka { archive, ..Kafka::prepare(options)? };
        kafka.restart().await?;
        Ok(kafka)
    }

    /// Starts the broker with the id 2 in the cluster of this one, which has the id 1.
    pub async fn start_second(&self, options: KafkaOptions) -> Result<Kafka, EmbeddedError> {
        let mut second = Kafka { controller: self.controller, is_second: true, ..Kafka::prepare(options)? };
        second.restart().await?;
        Ok(second)
    }

    /// Chooses the port and the password, and starts nothing. [`Kafka::restart`] starts the broker.
    pub fn prepare(options: KafkaOptions) -> Result<Kafka, EmbeddedError> {
        let dir = &options.data_dir;
        std::fs::create_dir_all(dir).map_err(EmbeddedError::io("create", dir))?;
        let port = port::choose(options.port, &dir.join("port"))?;
        let password = options.has_password.then(|| read_or_draw_password(&dir.join(PASSWORD_FILE))).transpose()?;
        Ok(Kafka { options, port, password, controller: 0, is_second: false, archive: None, child: None })
    }

    /// Prepares this machine, once, so that later brokers start in half the time. It takes about eight seconds, so it
    /// pays from the third broker on.
    pub async fn prepare_quick_starts() -> Result<(), EmbeddedError> {
        let quick_start = QuickStart::of(&kafka_jars::ensure_in_background().await?);
        if quick_start.is_made() {
            return Ok(());
        }
        let _lock = tokio::task::spawn_blocking(|| kafka_jars::lock_cache("quick-start.lock"))
            .await
            .map_err(|_| EmbeddedError::NotRunning("the lock of the cache"))??;
        if quick_start.is_made() {
            return Ok(());
        }
        quick_start
            .make(async |data, archive| {
                Kafka::start_archiving(KafkaOptions::for_tests(data), Some(archive)).await?.stop().await
            })
            .await
    }

    /// The address as `host:port`, for `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn password(&self) -> Option<&str> {
        self.password.as_deref()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::pid)
    }

    /// Starts the broker on the same data and port, and returns once it accepts clients. Stops it first if it runs.
    /// If the future is dropped, the broker goes on starting until [`Kafka::stop`].
    pub async fn restart(&mut self) -> Result<(), EmbeddedError> {
        self.stop().await?;
        let installed = kafka_jars::ensure_in_background().await?;
        let quick_start = QuickStart::of(&installed);
        let dir = std::path::absolute(&self.options.data_dir)
            .map_err(EmbeddedError::io("resolve", &self.options.data_dir))?;
        if !self.is_second {
            self.controller = port::choose(None, &dir.join("controller-port"))?;
        }
        if let Some(password) = &self.password {
            store_password(&dir.join(PASSWORD_FILE), password)?;
        }
        let properties = self.write_properties(&dir)?;
        let storage = dir.join("log");
        // The prepared storage is that of broker 1.
        if !storage.join("meta.properties").is_file() && (self.is_second || !quick_start.copy_storage(&storage)?) {
            format(&installed.jars, &properties, &dir).await?;
        }
        kafka_checkpoints::clear(&storage)?;
        let mut arguments = self.java_arguments(&installed.jars, &quick_start);
        arguments.extend(["kafka.Kafka".to_owned(), properties.display().to_string()]);
        let child = Child::spawn(ChildSpec {
            service: "Kafka",
            program: "java".to_owned(),
            arguments,
            environment: Vec::new(),
            log: dir.join("kafka.log"),
            ready_line: Some(READY_LINE),
            orphan_signal: Signal::SIGKILL,
            run_as: None,
        })
        .await?;
        let ready = self.child.insert(child).wait_ready(self.options.ready_deadline).await;
        if ready.is_err() {
            self.kill().await;
        }
        ready
    }

    /// Waits until the broker has ended by itself. Returns at once if it does not run.
    pub async fn exited(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.exited().await
    }

    /// Stops the broker in order. Does nothing if it does not run.
    pub async fn stop(&mut self) -> Result<(), EmbeddedError> {
        let deadline = if self.archive.is_some() { ARCHIVING_DEADLINE } else { STOP_DEADLINE };
        match self.child.take() {
            Some(child) => child.stop(Signal::SIGTERM, deadline).await,
            None => Ok(()),
        }
    }

    /// Kills the broker (SIGKILL), as a crash would.
    pub async fn kill(&mut self) {
        if let Some(child) = self.child.take() {
            child.kill().await;
        }
    }

    /// Freezes the broker (SIGSTOP). Its sockets stay open and answer nothing.
    pub fn pause(&self) {
        if let Some(child) = &self.child {
            child.pause();
        }
    }

    pub fn resume(&self) {
        if let Some(child) = &self.child {
            child.resume();
        }
    }

    /// A program of Kafka's own, such as `org.apache.kafka.tools.ConsoleProducer`.
    pub fn tool(class: &str) -> Result<tokio::process::Command, EmbeddedError> {
        Ok(java_program(&kafka_jars::ensure()?.jars, class))
    }

    fn java_arguments(&self, jars: &Path, quick_start: &QuickStart) -> Vec<String> {
        let mut arguments = vec![
            format!("-Xmx{}m", self.options.heap_mb),
            "-XX:+UseSerialGC".to_owned(),
            "-Xshare:auto".to_owned(),
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn".to_owned(),
            "-Dorg.slf4j.simpleLogger.showDateTime=true".to_owned(),
            "-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd'T'HH:mm:ss.SSSXXX".to_owned(),
            // This logger reports readiness.
            "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info".to_owned(),
        ];
        if self.options.is_short_lived {
            arguments.push("-XX:TieredStopAtLevel=1".to_owned());
        }
        match &self.archive {
            Some(archive) => arguments.push(format!("-XX:ArchiveClassesAtExit={}", archive.display())),
            None => arguments.extend(quick_start.java_arguments()),
        }
        arguments.extend(["-cp".to_owned(), format!("{}/*", jars.display())]);
        arguments
    }

    fn write_properties(&self, dir: &Path) -> Result<PathBuf, EmbeddedError> {
        let (port, controller, log) = (self.port, self.controller, dir.join("log"));
        let (id, roles, of_controller) = if self.is_second {
            (2, "broker", String::new())
        } else {
            (1, "broker,controller", format!(",CONTROLLER://127.0.0.1:{controller}"))
        };
        let log = log.display();
        let secure = self.options.secure.as_ref();
        let more_listeners = secure.map(|secure| format!(",SECURE://127.0.0.1:{}", secure.port)).unwrap_or_default();
        let protocol = if self.password.is_some() { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
        let more = [self.password().map(login_properties), secure.map(SecureListener::properties)];
        let more = String::from_iter(more.into_iter().flatten()) + &self.options.properties;
        let text = format!(
            "\
# Written at every start.
process.roles={roles}
node.id={id}
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port}{of_controller}{more_listeners}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}{more_listeners}
listener.security.protocol.map=PLAINTEXT:{protocol},CONTROLLER:{protocol},SECURE:SASL_SSL
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
log.dirs={log}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
# A misspelt topic must be an error.
auto.create.topics.enable=false
# The broker sets the arrival time: quarantine rules compare event time with it.
log.message.timestamp.type=LogAppendTime
log.retention.hours=168
message.max.bytes=8388608
replica.fetch.max.bytes=8388608
# The controller would otherwise write an empty record twice a second.
metadata.max.idle.interval.ms=0
# The broker would otherwise give up if its controller needs a minute to start.
initial.broker.registration.timeout.ms=3600000
# Sized for one small machine.
num.network.threads=2
num.io.threads=4
background.threads=2
log.cleaner.dedupe.buffer.size=16777216
{more}"
        );
        let path = dir.join("server.properties");
        std::fs::write(&path, text).map_err(EmbeddedError::io("write", &path))?;
        Ok(path)
    }
}

/// PLAIN keeps nothing in Kafka's storage, so a folder of any age takes any password.
fn login_properties(password: &str) -> String {
    let (module, user) = ("org.apache.kafka.common.security.plain.PlainLoginModule", Kafka::USER);
    let login = format!("{module} required username=\"{user}\" password=\"{password}\" user_{user}=\"{password}\";");
    format!(
        "\
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.plaintext.plain.sasl.jaas.config={login}
listener.name.controller.plain.sasl.jaas.config={login}
"
    )
}

/// A short-lived program of Kafka's. It ends with its handle.
fn java_program(jars: &Path, class: &str) -> tokio::process::Command {
    let mut command = tokio::process::Command::new("java");
    command.args(["-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]);
    command.arg(format!("{}/*", jars.display())).arg(class).kill_on_drop(true);
    command
}

async fn format(jars: &Path, properties: &Path, dir: &Path) -> Result<(), EmbeddedError> {
    let log = dir.join("format.log");
    let output = java_program(jars, "kafka.tools.StorageTool")
        .args(["format", "--ignore-formatted", "-t", CLUSTER_ID, "-c"])
        .arg(properties)
        .output()
        .await
        .map_err(|source| EmbeddedError::Spawn { program: "java".to_owned(), source })?;
    let text = [output.stdout, output.stderr].concat();
    std::fs::write(&log, text).map_err(EmbeddedError::io("write", &log))?;
    if output.status.success() {
        return Ok(());
    }
    let what = format!("formatting its storage ended with {}", output.status);
    Err(EmbeddedError::Failed { service: "Kafka", what, tail: tail(&log), log })
}
