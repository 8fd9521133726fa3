//! Provides Apache Kafka's jars from a cache that all runs share, and fetches them from Maven Central into it.
//!
//! The folder `jars` of this crate lists each jar with its SHA-256, and its script `pin` writes the lists. The cache is
//! compared with them before every start of Java. A cache that differs is fetched again.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{Flock, FlockArg};
use ring::digest::{SHA256, digest};

use crate::error::EmbeddedError;

const KAFKA_VERSION: &str = "4.3.2";
const PROJECT: &str = include_str!("../jars/pom.xml");

const JAVA_REMEDY: &str = "install Java 17 or newer (Debian: apt-get install openjdk-17-jre-headless)";
const MAVEN_REMEDY: &str = "install Maven, which fetches Apache Kafka (Debian: apt-get install maven), or put Kafka's jars into the cache folder";

/// The jars of one class path.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JarSet {
    /// Its profile in `pom.xml`.
    profile: &'static str,
    /// Follows the version in the name of its folder.
    suffix: &'static str,
    /// The output of `sha256sum`.
    pins: &'static str,
}

const BROKER: JarSet = JarSet { profile: "broker", suffix: "", pins: include_str!("../jars/broker.sha256") };
/// MirrorMaker, which only regions need.
pub(crate) const MIRROR: JarSet =
    JarSet { profile: "mirror", suffix: "-mirror", pins: include_str!("../jars/mirror.sha256") };

impl JarSet {
    pub(crate) fn folder(self) -> PathBuf {
        cache().join(format!("{KAFKA_VERSION}{}", self.suffix))
    }

    /// Makes the folder hold exactly the pinned jars. Blocks for about ten seconds if it must fetch them.
    pub(crate) fn provide(self) -> Result<(), EmbeddedError> {
        let folder = self.folder();
        if difference(&folder, self.pins).is_none() {
            return Ok(());
        }
        let _lock = lock_cache("fetch.lock")?;
        let Some(cause) = difference(&folder, self.pins) else { return Ok(()) };
        tracing::info!(version = KAFKA_VERSION, to = %folder.display(), cause, "fetching Apache Kafka from Maven Central");
        self.fetch(&folder)
    }

    fn fetch(self, folder: &Path) -> Result<(), EmbeddedError> {
        need("mvn", "--version", MAVEN_REMEDY)?;
        let partial = folder.with_file_name("partial");
        let _ = std::fs::remove_dir_all(&partial);
        std::fs::create_dir_all(&partial).map_err(EmbeddedError::io("create", &partial))?;
        let jars = self.download(&partial);
        // Rename last, so that the folder never holds a jar that was not compared.
        let placed = jars.and_then(|jars| {
            let _ = std::fs::remove_dir_all(folder);
            std::fs::rename(jars, folder).map_err(EmbeddedError::io("replace", folder))
        });
        let _ = std::fs::remove_dir_all(&partial);
        placed
    }

    /// Returns the folder below `partial` that holds the pinned jars.
    fn download(self, partial: &Path) -> Result<PathBuf, EmbeddedError> {
        let project = partial.join("pom.xml");
        std::fs::write(&project, PROJECT).map_err(EmbeddedError::io("write", &project))?;
        let output = Command::new("mvn")
            .args(["-q", "-B", "-P", self.profile, "-f"])
            .arg(&project)
            .args(["dependency:copy-dependencies", "-DoutputDirectory=jars"])
            .arg(format!("-Dkafka.version={KAFKA_VERSION}"))
            .output()
            .map_err(|source| EmbeddedError::Spawn { program: "mvn".to_owned(), source })?;
        if !output.status.success() {
            let text = [output.stdout, output.stderr].concat();
            return Err(EmbeddedError::Fetch { output: String::from_utf8_lossy(&text).into_owned() });
        }
        let jars = partial.join("jars");
        match difference(&jars, self.pins) {
            Some(difference) => Err(EmbeddedError::OtherJar { difference }),
            None => Ok(jars),
        }
    }
}

/// Describes one difference between the jars in `folder` and `pins`, which is the output of `sha256sum`. `None`: the
/// folder has every pinned jar unchanged, and no other jar. It reads all of them.
pub fn difference(folder: &Path, pins: &str) -> Option<String> {
    let pins: BTreeMap<&str, &str> =
        pins.lines().filter_map(|line| line.split_once("  ")).map(|(hash, name)| (name, hash)).collect();
    let entries = match std::fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) => return Some(format!("the folder cannot be read: {error}")),
    };
    let mut names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    // Java's wildcard also takes the ending `.JAR`.
    if let Some(name) = names.find(|name| name.to_lowercase().ends_with(".jar") && !pins.contains_key(name.as_str())) {
        return Some(format!("{name} is not a pinned jar"));
    }
    pins.into_iter().find_map(|(name, pinned)| match std::fs::read(folder.join(name)) {
        Ok(jar) => {
            let found = hex::encode(digest(&SHA256, &jar));
            (found != pinned).then(|| format!("{name} has the SHA-256 {found} instead of {pinned}"))
        }
        Err(error) => Some(format!("{name} cannot be read: {error}")),
    })
}

/// The folder `kafka` in `$CLICKTALLY_CACHE`, else in `~/.cache/clicktally`.
fn cache() -> PathBuf {
    let home = || std::env::var_os("HOME").map_or_else(std::env::temp_dir, PathBuf::from);
    std::env::var_os("CLICKTALLY_CACHE").map_or_else(|| home().join(".cache/clicktally"), PathBuf::from).join("kafka")
}

/// Kafka and the Java that runs it.
#[derive(Debug, Clone)]
pub struct Installation {
    /// The folder that holds all jars.
    pub jars: PathBuf,
    /// The folder for what speeds up a start (see [`crate::quick_start`]). Its name tells which Java it fits.
    pub quick_start: PathBuf,
}

/// Finds Java, and provides the broker's jars. It remembers nothing, because the cache may be cleaned at any time.
pub(crate) fn ensure() -> Result<Installation, EmbeddedError> {
    let mut java_build = DefaultHasher::new();
    need("java", "-version", JAVA_REMEDY)?.hash(&mut java_build);
    BROKER.provide()?;
    let quick_start = cache().join(format!("{KAFKA_VERSION}-java-{:016x}", java_build.finish()));
    Ok(Installation { jars: BROKER.folder(), quick_start })
}

/// Finds Java, and provides the broker's jars.
///
/// # Errors
/// Java or Maven is missing, or the jars cannot be fetched.
pub async fn ensure_in_background() -> Result<Installation, EmbeddedError> {
    tokio::task::spawn_blocking(ensure).await.map_err(|_| EmbeddedError::NotRunning("the fetcher of Kafka's jars"))?
}

/// Several test processes may find something missing at the same time. One provides it, the others wait.
pub(crate) fn lock_cache(name: &str) -> Result<Flock<File>, EmbeddedError> {
    let parent = cache();
    std::fs::create_dir_all(&parent).map_err(EmbeddedError::io("create", &parent))?;
    let path = parent.join(name);
    let lock = File::create(&path).map_err(EmbeddedError::io("create", &path))?;
    Flock::lock(lock, FlockArg::LockExclusive).map_err(|(_, errno)| EmbeddedError::io("lock", &path)(errno.into()))
}

/// Returns what the program says of itself.
fn need(program: &str, probe: &str, remedy: &'static str) -> Result<Vec<u8>, EmbeddedError> {
    match Command::new(program).arg(probe).output() {
        Ok(output) if output.status.success() => Ok([output.stdout, output.stderr].concat()),
        _ => Err(EmbeddedError::Missing { program: program.to_owned(), remedy }),
    }
}
