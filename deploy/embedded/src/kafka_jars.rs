//! Fetches Apache Kafka's jars once from Maven Central into a cache that all runs share.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use nix::fcntl::{Flock, FlockArg};

use crate::error::EmbeddedError;

pub(crate) const KAFKA_VERSION: &str = "4.1.0";
const SLF4J_VERSION: &str = "1.7.36";

/// Artifacts of `org.apache.kafka`, and whether each comes with its dependencies.
type Artifacts = [(&'static str, bool); 2];

/// The tools that write clicks need nothing beside the broker's jars; the others need Kafka Connect, which is large.
const BROKER: Artifacts = [("kafka_2.13", true), ("kafka-tools", false)];
const MIRROR: Artifacts = [("connect-mirror", true), ("connect-runtime", true)];

const JAVA_REMEDY: &str = "install Java 17 or newer (Debian: apt-get install openjdk-17-jre-headless)";
const MAVEN_REMEDY: &str = "install Maven, which fetches Apache Kafka once (Debian: apt-get install maven), or put Kafka's jars into the cache folder";

/// The cache folder: `$CLICKTALLY_CACHE`, else `~/.cache/clicktally`.
fn cache() -> PathBuf {
    if let Some(cache) = std::env::var_os("CLICKTALLY_CACHE") {
        return PathBuf::from(cache);
    }
    let home = std::env::var_os("HOME").map_or_else(std::env::temp_dir, PathBuf::from);
    home.join(".cache").join("clicktally")
}

/// Kafka and the Java that runs it.
#[derive(Debug, Clone)]
pub(crate) struct Installation {
    /// The folder that holds all jars.
    pub jars: PathBuf,
    /// The folder for what speeds up a start (see [`crate::quick_start`]). Its name tells which Java it fits.
    pub quick_start: PathBuf,
}

/// What [`ensure`] found, so that a process looks once.
static FOUND: Mutex<Option<Installation>> = Mutex::new(None);

/// Fetches the jars if they are missing. Blocks for about ten seconds the first time.
pub(crate) fn ensure() -> Result<Installation, EmbeddedError> {
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    match &*found {
        Some(found) => Ok(found.clone()),
        None => Ok(found.insert(find_or_fetch()?).clone()),
    }
}

fn find_or_fetch() -> Result<Installation, EmbeddedError> {
    let java = need("java", "-version", JAVA_REMEDY)?;
    let folder = provide(KAFKA_VERSION, BROKER)?;
    let mut java_build = DefaultHasher::new();
    java.hash(&mut java_build);
    let quick_start = folder.with_file_name(format!("{KAFKA_VERSION}-java-{:016x}", java_build.finish()));
    Ok(Installation { jars: folder, quick_start })
}

/// The folder of MirrorMaker's jars, which only regions need. Fetches them if they are missing.
pub(crate) fn ensure_mirror() -> Result<PathBuf, EmbeddedError> {
    provide(&format!("{KAFKA_VERSION}-mirror"), MIRROR)
}

fn provide(name: &str, artifacts: Artifacts) -> Result<PathBuf, EmbeddedError> {
    let folder = cache().join("kafka").join(name);
    if !is_complete(&folder, artifacts) {
        let _lock = lock_cache()?;
        if !is_complete(&folder, artifacts) {
            fetch(&folder, artifacts)?;
        }
    }
    Ok(folder)
}

pub(crate) async fn ensure_in_background() -> Result<Installation, EmbeddedError> {
    tokio::task::spawn_blocking(ensure).await.map_err(|_| EmbeddedError::NotRunning("the fetcher of Kafka's jars"))?
}

/// Several test processes may find something missing at the same time. One provides it, the others wait.
pub(crate) fn lock_cache() -> Result<Flock<File>, EmbeddedError> {
    let parent = cache().join("kafka");
    std::fs::create_dir_all(&parent).map_err(EmbeddedError::io("create", &parent))?;
    let path = parent.join("fetch.lock");
    let lock = File::create(&path).map_err(EmbeddedError::io("create", &path))?;
    Flock::lock(lock, FlockArg::LockExclusive).map_err(|(_, errno)| EmbeddedError::io("lock", &path)(errno.into()))
}

fn is_complete(folder: &Path, artifacts: Artifacts) -> bool {
    artifacts.iter().all(|(artifact, _)| folder.join(format!("{artifact}-{KAFKA_VERSION}.jar")).is_file())
        && folder.join(format!("slf4j-simple-{SLF4J_VERSION}.jar")).is_file()
}

fn fetch(folder: &Path, artifacts: Artifacts) -> Result<(), EmbeddedError> {
    need("mvn", "--version", MAVEN_REMEDY)?;
    tracing::info!(version = KAFKA_VERSION, to = %folder.display(), "fetching Apache Kafka from Maven Central");
    let partial = folder.with_file_name("partial");
    let _ = std::fs::remove_dir_all(&partial);
    std::fs::create_dir_all(&partial).map_err(EmbeddedError::io("create", &partial))?;
    let project = partial.join("pom.xml");
    std::fs::write(&project, project_file(artifacts)).map_err(EmbeddedError::io("write", &project))?;
    let jars = partial.join("jars");
    let output = Command::new("mvn")
        .args(["-q", "-B", "-f"])
        .arg(&project)
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", jars.display()))
        .output()
        .map_err(|source| EmbeddedError::Spawn { program: "mvn".to_owned(), source })?;
    if !output.status.success() || !is_complete(&jars, artifacts) {
        let text = [output.stdout, output.stderr].concat();
        return Err(EmbeddedError::Fetch { output: String::from_utf8_lossy(&text).into_owned() });
    }
    // Rename last, so that the folder exists only when it is complete.
    let _ = std::fs::remove_dir_all(folder);
    std::fs::rename(&jars, folder).map_err(EmbeddedError::io("rename into place", folder))?;
    let _ = std::fs::remove_dir_all(&partial);
    Ok(())
}

fn project_file(artifacts: Artifacts) -> String {
    let dependency = |(artifact, has_dependencies): (&str, bool)| {
        let alone = "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>";
        format!(
            "<dependency><groupId>org.apache.kafka</groupId><artifactId>{artifact}</artifactId>\
             <version>{KAFKA_VERSION}</version>{}</dependency>",
            if has_dependencies { "" } else { alone }
        )
    };
    let of_kafka = artifacts.map(dependency).concat();
    // Without slf4j-simple (or another binding) Kafka logs nothing, and we could not explain a failed start.
    format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>clicktally</groupId><artifactId>embedded-kafka</artifactId>\
         <version>1</version><packaging>pom</packaging><dependencies>{of_kafka}\
         <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>{SLF4J_VERSION}</version></dependency>\
         </dependencies></project>"
    )
}

/// Returns what the program says of itself.
fn need(program: &str, probe: &str, remedy: &'static str) -> Result<Vec<u8>, EmbeddedError> {
    match Command::new(program).arg(probe).output() {
        Ok(output) if output.status.success() => Ok([output.stdout, output.stderr].concat()),
        _ => Err(EmbeddedError::Missing { program: program.to_owned(), remedy }),
    }
}
