//! The listener with clients that behave, and with some that do not.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::routing::get;
use clicktally_listener::{CertificateWatch, ClientLimits, FollowedFiles, bind, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::metrics::metric;

/// Writes a new certificate for this machine, and its key, with the program of another make.
fn make_certificate(folder: &Path) {
    let (certificate, key) = (folder.join("tls.pem"), folder.join("tls.key"));
    let made = Command::new("openssl")
        .args(["req", "-x509", "-newkey", "ed25519", "-nodes", "-days", "2", "-subj", "/CN=node"])
        .args(["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"])
        .arg("-out")
        .arg(certificate)
        .arg("-keyout")
        .arg(key)
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
}

fn client(folder: &Path) -> reqwest::ClientBuilder {
    let pem = std::fs::read(folder.join("tls.pem")).unwrap();
    let trusted = reqwest::Certificate::from_pem(&pem).unwrap();
    reqwest::Client::builder().tls_built_in_root_certs(false).add_root_certificate(trusted)
}

async fn asked(client: reqwest::ClientBuilder, url: &str) -> reqwest::Result<String> {
    client.build()?.get(url).send().await?.text().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encrypted_port_takes_tls_1_2_only_if_allowed_waits_for_no_silent_client_and_changes_its_certificate() {
    let folder = tempfile::tempdir().unwrap();
    make_certificate(folder.path());
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut files = CertificateWatch::open(&path("tls.pem"), &path("tls.key")).unwrap().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = watch::channel(false);
    let router = Router::new().route("/", get(async || "hello"));
    let served = tokio::spawn(serve(listener, Some(files.certificate()), router, ClientLimits::behind(0), stopped));

    // It connects first, and never says a word.
    #[allow(clippy::disallowed_methods)] // It is the client that the seams keep away from.
    let silent = TcpStream::connect(address).await.unwrap();
    let url = format!("https://{address}/");
    assert_eq!(asked(client(folder.path()), &url).await.unwrap(), "hello");
    let old = || client(folder.path()).max_tls_version(reqwest::tls::Version::TLS_1_2);
    assert!(asked(old(), &url).await.is_err());
    files.allow_tls_1_2().unwrap();
    assert_eq!(asked(old(), &url).await.unwrap(), "hello");
    assert!(asked(reqwest::Client::builder(), &format!("http://{address}/")).await.is_err());

    let former = client(folder.path());
    make_certificate(folder.path());
    files.look().unwrap();
    assert_eq!(asked(client(folder.path()), &url).await.unwrap(), "hello");
    assert_eq!(asked(old(), &url).await.unwrap(), "hello", "a new certificate keeps the versions");
    assert!(asked(former, &url).await.is_err(), "the former certificate is not shown any more");
    std::fs::write(path("tls.key"), "-----BEGIN PRIVATE KEY-----").unwrap();
    assert!(files.look().unwrap_err().to_string().contains("tls_key"));
    std::fs::write(path("tls.pem"), "").unwrap();
    assert!(files.look().is_err());

    drop(silent);
    stop.send(true).unwrap();
    served.await.unwrap().unwrap();
}

/// Bounds a hang, and is no verdict on speed.
const HANG_MAX: Duration = Duration::from_secs(60);

/// Reads until the node closes the connection.
async fn closed_by_the_node(mut client: TcpStream) -> bool {
    let mut rest = Vec::new();
    // An error is a reset: the node closed it, too.
    tokio::time::timeout(HANG_MAX, client.read_to_end(&mut rest)).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_and_slow_clients_are_cut_off_and_a_slow_answer_is_waited_for() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = watch::channel(false);
    let limits = ClientLimits { silence_max: Duration::from_millis(200), is_behind_proxies: false };
    let (answer, may_answer) = watch::channel(false);
    let slow = move || {
        let mut may_answer = may_answer.clone();
        async move { may_answer.wait_for(|may| *may).await.map(|_| "at last").unwrap_or_default() }
    };
    let whose = async |ConnectInfo(client): ConnectInfo<SocketAddr>| client.ip().to_string();
    let router = Router::new().route("/", get(whose)).route("/slow", get(slow));
    let served = tokio::spawn(serve(listener, None, router, limits, stopped));
    #[allow(clippy::disallowed_methods)] // It is the client that the seams keep away from.
    let connect = async || TcpStream::connect(address).await.unwrap();

    let waiting = {
        let url = format!("http://{address}/slow");
        tokio::spawn(async move { asked(reqwest::Client::builder(), &url).await })
    };
    let (silent, mut idle, mut slow) = (connect().await, connect().await, connect().await);
    idle.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
    slow.write_all(b"GET / HTTP/1.1\r\nhost: ").await.unwrap();
    let (from_node, mut to_node) = slow.into_split();
    let trickle = tokio::spawn(async move {
        while to_node.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    assert_eq!(asked(reqwest::Client::builder(), &format!("http://{address}/")).await.unwrap(), "127.0.0.1");
    assert!(closed_by_the_node(silent).await, "it never said a word");
    assert!(closed_by_the_node(idle).await, "it asked once");
    tokio::time::timeout(HANG_MAX, trickle).await.expect("its headers have no end").unwrap();
    drop(from_node);
    answer.send(true).unwrap();
    assert_eq!(waiting.await.unwrap().unwrap(), "at last");

    let mut large = connect().await;
    let head = format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(128 * 1024));
    let _ = large.write_all(head.as_bytes()).await;
    assert!(closed_by_the_node(large).await);
    stop.send(true).unwrap();
    served.await.unwrap().unwrap();
}

#[test]
fn a_file_in_force_shows_the_first_expiry_of_its_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let openssl = |arguments: &str| {
        let done = Command::new("openssl").args(arguments.split(' ')).current_dir(folder.path()).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    };
    let end = |name: &str| openssl(&format!("x509 -in {name} -noout -enddate -dateopt iso_8601"));
    let shown = |name: &str| {
        let time_s = metric(&format!("clicktally_certificate_expiry_timestamp_seconds{{file=\"{}\"}}", path(name)));
        let time = chrono::DateTime::from_timestamp(time_s, 0).unwrap();
        format!("notAfter={}Z\n", time.naive_utc())
    };
    // Dates from 2050 on have another format.
    let authority = openssl("req -x509 -newkey ed25519 -nodes -days 36500 -subj /CN=ca -keyout ca.key");
    std::fs::write(path("ca.pem"), &authority).unwrap();
    make_certificate(folder.path());
    let mut files = CertificateWatch::mutual(&path("tls.pem"), &path("tls.key"), &path("ca.pem")).unwrap();
    assert_eq!((shown("tls.pem"), shown("ca.pem")), (end("tls.pem"), end("ca.pem")));

    let own = std::fs::read_to_string(path("tls.pem")).unwrap();
    std::fs::write(path("ca.pem"), format!("{authority}{own}")).unwrap();
    files.look().unwrap();
    assert_eq!(shown("ca.pem"), end("tls.pem"));
    std::fs::write(path("tls.pem"), authority).unwrap();
    assert!(files.look().is_err());
    assert_eq!(shown("tls.pem"), shown("ca.pem"), "a certificate that is refused does not end the alert");
}

#[tokio::test]
async fn answers_are_sent_without_delay() {
    let listener = bind("a port", "127.0.0.1:0").await.unwrap();
    let _client = tokio::net::TcpSocket::new_v4().unwrap().connect(listener.local_addr().unwrap()).await.unwrap();
    assert!(listener.accept().await.unwrap().0.nodelay().unwrap());
}
