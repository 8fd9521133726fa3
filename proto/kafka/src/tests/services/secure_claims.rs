//! Brokers that want encryption and a login, by both ways that lead to them.

use std::path::{Path, PathBuf};
use std::process::Command;

use clicktally_embedded::{Kafka, KafkaOptions, SecureListener, port};
use clicktally_proto::click_log::{ClickLog, LogError, RAW_CLICKS};
use clicktally_proto::identity::shard_key::Partitioner;

use super::log_claims::{SHARD, read, records};
use super::producer_claims::write_all;
use crate::connection::{Login, Password, SaslMechanism, SecureConnection};
use crate::{DirectProducer, FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings};

/// Writes a new certificate for this machine, and returns it with its key in one file.
pub(crate) fn make_certificate(folder: &Path, name: &str) -> (PathBuf, PathBuf) {
    let [key, certificate, both] = ["key", "crt", "pem"].map(|kind| folder.join(name).with_extension(kind));
    let made = Command::new("openssl")
        .args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"])
        .args(["-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1"])
        .args(["-addext", "basicConstraints=critical,CA:FALSE"])
        .arg("-keyout")
        .arg(&key)
        .arg("-out")
        .arg(&certificate)
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let text = [&key, &certificate].map(|file| std::fs::read_to_string(file).unwrap());
    std::fs::write(&both, text.concat()).unwrap();
    (certificate, both)
}

async fn add_scram_user(kafka: &Kafka, mechanism: &str, user: &str, password: &str) {
    let credentials = format!("{mechanism}=[password={password}]");
    let added = Kafka::tool("kafka.admin.ConfigCommand")
        .unwrap()
        .args(["--bootstrap-server", &kafka.bootstrap(), "--alter", "--entity-type", "users", "--entity-name", user])
        .args(["--add-config", &credentials])
        .output()
        .await
        .unwrap();
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_encrypted_its_brokers_are_checked_and_every_login_works_for_both_readers() {
    let folder = tempfile::tempdir().unwrap();
    let (certificate, key_and_certificate) = make_certificate(folder.path(), "broker");
    let (stranger, _) = make_certificate(folder.path(), "stranger");
    let port = port::choose_free().unwrap();
    let secure = SecureListener { port, key_and_certificate, plain_user: ("plain".into(), "p,=1".into()) };
    let options = KafkaOptions { secure: Some(secure), ..KafkaOptions::for_tests(folder.path().join("kafka")) };
    let mut kafka = Kafka::start(options).await.unwrap();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        add_scram_user(&kafka, mechanism, "scram", "hunter2").await;
    }
    let password_file = folder.path().join("password");
    let set_password = |password: &str| std::fs::write(&password_file, format!("{password}\n")).unwrap();
    let connection = |ca_file: &Path, mechanism, user: &str, password: &str| {
        set_password(password);
        let login = Login {
            mechanism,
            user: user.to_owned(),
            password: Password::InFile(password_file.clone()),
            extensions: [].into(),
        };
        let secure = SecureConnection { ca_file: Some(ca_file.to_owned()), login: Some(login), certificate: None };
        KafkaConnection::secure(format!("127.0.0.1:{port}"), secure)
    };
    let connect = |ca_file: &Path, mechanism, user: &str, password: &str, fetch| {
        let connection = connection(ca_file, mechanism, user, password);
        let settings = KafkaLogSettings { connection, partitioner: Partitioner::new(1), replication: None, fetch };
        KafkaLog::connect(settings).unwrap()
    };

    let mut written = 0;
    for (mechanism, user, password) in [
        (SaslMechanism::ScramSha512, "scram", "hunter2"),
        (SaslMechanism::ScramSha256, "scram", "hunter2"),
        (SaslMechanism::Plain, "plain", "p,=1"),
    ] {
        for fetch in [FetchBy::Direct, FetchBy::Librdkafka] {
            let log = connect(&certificate, mechanism, user, password, fetch);
            log.ensure_topics().await.unwrap();
            log.publish(records(SHARD, 0..10)).await.unwrap();
            let mut reader = log.open(SHARD, written, None).unwrap();
            assert_eq!(read(&mut *reader, 10).await.unwrap()[0].0, written, "{mechanism:?}, {fetch:?}");
            written += 10;
        }
        let producer = DirectProducer::new(connection(&certificate, mechanism, user, password), RAW_CLICKS);
        write_all(&producer, records(SHARD, 0..1)).await;
        written += 1;
        let refused = connect(&certificate, mechanism, user, "wrong", FetchBy::Direct).ensure_topics().await;
        assert!(matches!(&refused, Err(LogError::Fatal(why)) if !why.contains("wrong")), "{refused:?}");
    }
    let refused = connect(&stranger, SaslMechanism::Plain, "plain", "p,=1", FetchBy::Direct).ensure_topics().await;
    assert!(matches!(&refused, Err(LogError::Fatal(why)) if why.contains("ca_file")), "{refused:?}");

    // The password changes, and then every connection ends.
    let log = connect(&certificate, SaslMechanism::ScramSha512, "scram", "hunter2", FetchBy::Direct);
    let mut reader = log.open(SHARD, written, None).unwrap();
    add_scram_user(&kafka, "SCRAM-SHA-512", "scram", "hunter3").await;
    set_password("hunter3");
    kafka.stop().await.unwrap();
    kafka.restart().await.unwrap();
    let works =
        async { while log.publish(records(SHARD, 0..1)).await.is_err() || log.end_offset(SHARD).await.is_err() {} };
    tokio::time::timeout(std::time::Duration::from_secs(300), works).await.expect("the new password is used");
    assert_eq!(read(&mut *reader, 1).await.unwrap()[0].0, written);
}
