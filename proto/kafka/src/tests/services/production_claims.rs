//! Brokers as they are run in production: several, with followers that lag, with ACLs, and with other ways to log in.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clicktally_embedded::{Kafka, KafkaOptions, SecureListener, port};
use clicktally_proto::click_log::{ClickLog, LATE_CLICKS, LogError, WINDOW_COUNTS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use rdkafka::consumer::Consumer;
use rdkafka::{Offset, TopicPartitionList};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::log_claims::{PATIENCE, SHARD, read, records};
use super::secure_claims::make_certificate;
use crate::connection::{ClientCertificate, Login, Password, SaslMechanism, SecureConnection, TokenIssuer};
use crate::{FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings, TopicAdmin};

fn log_of(connection: KafkaConnection, replication: Option<i32>, fetch: FetchBy) -> KafkaLog {
    KafkaLog::connect(KafkaLogSettings { connection, partitioner: Partitioner::new(1), replication, fetch }).unwrap()
}

async fn examine(connection: KafkaConnection) -> String {
    let faults = TopicAdmin::new(connection, Partitioner::new(1), None).examine().await;
    faults.map_or_else(|error| error.to_string(), |faults| faults.join("\n"))
}

/// Brokers learn of changes a moment later.
pub(super) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_clusters_share_two_brokers_and_a_follower_that_lags_proves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    // The frozen follower stays in sync for the whole test.
    let properties = "default.replication.factor=2\nunclean.leader.election.enable=true\n\
                      replica.lag.time.max.ms=900000\nbroker.session.timeout.ms=900000\n";
    let options =
        |name| KafkaOptions { properties: properties.into(), ..KafkaOptions::for_tests(folder.path().join(name)) };
    let first = Kafka::start(options("first")).await.unwrap();
    let follower = first.start_second(options("second")).await.unwrap();
    // It accepts connections, and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let brokers = format!("{},{}", silent.local_addr().unwrap(), first.bootstrap());
    let cluster = |prefix| KafkaConnection::plaintext(&brokers).with_topic_prefix(prefix);
    let metadata = KafkaConnection::plaintext(first.bootstrap()).metadata_reader().unwrap();
    until(async || metadata.fetch_metadata(None, PATIENCE).unwrap().brokers().len() == 2).await;

    assert_eq!(examine(cluster("a.")).await, "");
    let (safe, single) =
        (log_of(cluster("a."), None, FetchBy::Direct), log_of(cluster("b."), Some(1), FetchBy::Direct));
    for log in [&safe, &single] {
        log.ensure_topics().await.unwrap();
    }
    assert_eq!(safe.check_topics().await, Ok(()), "two copies, and clean elections");
    assert!(examine(cluster("b.")).await.contains("topic b.raw_clicks has one replica on 2 brokers"));
    single.publish_clicks(records(SHARD, 0..3)).await.unwrap();
    assert_eq!((single.written_end(SHARD).await, safe.written_end(SHARD).await), (Ok(3), Ok(0)));
    read(&mut *single.open(SHARD, 0, None).unwrap(), 3).await.unwrap();

    let topic = metadata.fetch_metadata(Some("a.raw_clicks"), PATIENCE).unwrap();
    let led = topic.topics()[0].partitions().iter().find(|partition| partition.leader() == 1).unwrap();
    let shard = ShardId(led.id().try_into().unwrap());
    follower.pause();
    tokio::select! {
        published = async { while safe.publish(records(shard, 0..1)).await.is_err() {} } => panic!("{published:?}"),
        () = until(async || safe.written_end(shard).await.is_ok_and(|end| end > 0)) => {}
    }
    until(async || safe.end_offset(shard).await == Ok(0)).await;
    follower.resume();
    until(async || safe.end_offset(shard).await.is_ok_and(|end| end > 0)).await;
}

/// Returns the port and the certificate of a listener with TLS and SASL.
async fn secure_broker(folder: &Path, properties: String) -> (Kafka, String, SecureConnection) {
    let (certificate, key_and_certificate) = make_certificate(folder, "broker");
    let port = port::choose_free().unwrap();
    let secure = Some(SecureListener { port, key_and_certificate, plain_user: ("node".into(), "secret".into()) });
    let kafka = Kafka::start(KafkaOptions { secure, properties, ..KafkaOptions::for_tests(folder.join("kafka")) });
    let login = Login {
        mechanism: SaslMechanism::Plain,
        user: "node".into(),
        password: Password::Given("secret".into()),
        extensions: [].into(),
    };
    let secure = SecureConnection { ca_file: Some(certificate), login: Some(login), certificate: None };
    (kafka.await.unwrap(), format!("127.0.0.1:{port}"), secure)
}

async fn grant(kafka: &Kafka, rights: &str) {
    let mut tool = Kafka::tool("org.apache.kafka.tools.AclCommand").unwrap();
    tool.args(["--bootstrap-server", &kafka.bootstrap(), "--add", "--allow-principal", "User:node"]);
    let granted = tool.args(["--resource-pattern-type", "prefixed"]).args(rights.split(' ')).output().await.unwrap();
    assert!(granted.status.success(), "{granted:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn each_missing_right_is_named_and_create_is_not_needed() {
    let folder = tempfile::tempdir().unwrap();
    let acls =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n";
    let (kafka, address, secure) = secure_broker(folder.path(), acls.into()).await;
    let node = || KafkaConnection::secure(&address, secure.clone()).with_topic_prefix("a.");
    let names = |error: LogError, right: &str| {
        assert!(matches!(&error, LogError::Fatal(text) if text.contains(&format!("right {right}"))), "{error}");
    };
    let log = log_of(node(), None, FetchBy::Direct);
    names(log.ensure_topics().await.unwrap_err(), "Describe on topic a.raw_clicks");

    grant(&kafka, "--operation Describe --topic a.").await;
    until(async || examine(node()).await.contains("right Create on topic a.verdicts")).await;
    names(log.ensure_topics().await.unwrap_err(), "Create on topic a.raw_clicks");
    let owner = KafkaConnection::plaintext(kafka.bootstrap()).with_topic_prefix("a.");
    log_of(owner, None, FetchBy::Direct).ensure_topics().await.unwrap();
    log.ensure_topics().await.unwrap();
    for right in ["Read", "Write", "DescribeConfigs", "AlterConfigs"] {
        names(log.check_topics().await.unwrap_err(), &format!("{right} on topic a.raw_clicks"));
    }
    names(log.publish_clicks(records(SHARD, 0..1)).await.unwrap_err(), "Write on topic a.raw_clicks");
    names(read(&mut *log.open(SHARD, 0, None).unwrap(), 1).await.unwrap_err(), "Read on topic a.raw_clicks");

    grant(&kafka, "--operation Read --operation Write --operation DescribeConfigs --operation AlterConfigs --topic a.")
        .await;
    until(async || log.check_topics().await.is_ok()).await;
    until(async || log.publish_clicks(records(SHARD, 0..1)).await.is_ok() && log.time_ms().await.is_ok()).await;
    assert!(log.written_end(SHARD).await.unwrap() > 0);
    assert!(examine(node()).await.contains("right Describe on group a.clicktally-window-writer"));
    let (reader, mut assignment) = (node().out_topics_reader().unwrap(), TopicPartitionList::new());
    assignment.add_partition_offset("a.window_counts", 0, Offset::Beginning).unwrap();
    reader.assign(&assignment).unwrap();
    let refusal = reader.poll(PATIENCE).unwrap().unwrap_err();
    names(node().out_topics_error([WINDOW_COUNTS, LATE_CLICKS], refusal), "Describe on group");

    grant(&kafka, "--operation Describe --group a.clicktally-").await;
    until(async || examine(node()).await.is_empty()).await;
}

/// For Kafka's own validator of unsigned tokens.
fn token_until(expires_s: u64) -> String {
    let claims = format!(r#"{{"sub":"node","exp":{expires_s}}}"#);
    [r#"{"alg":"none"}"#, &claims, ""].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".")
}

/// Answers the client `node` with a token.
async fn issue_tokens(listener: TcpListener) {
    while let Ok((mut client, _)) = listener.accept().await {
        let mut request = Vec::new();
        while !request.ends_with(b"grant_type=client_credentials&scope=kafka") {
            assert!(client.read_buf(&mut request).await.unwrap() > 0);
        }
        let is_known = String::from_utf8_lossy(&request).contains("Basic bm9kZTpzZWNyZXQ=");
        let token = token_until(SystemClock.now_ms() / 1_000 + 3_600);
        let (status, body) =
            (if is_known { 200 } else { 401 }, format!(r#"{{"access_token":"{token}","expires_in":2}}"#));
        let answer = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        client.write_all(answer.as_bytes()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_client_certificate_and_a_token_of_an_issuer_work_for_both_readers() {
    let folder = tempfile::tempdir().unwrap();
    let (chain_file, key_file) = make_certificate(folder.path(), "client");
    let properties = format!(
        "listener.name.secure.ssl.client.auth=required\nlistener.name.secure.ssl.truststore.type=PEM\n\
         listener.name.secure.ssl.truststore.location={}\nlistener.name.secure.sasl.enabled.mechanisms=OAUTHBEARER\n\
         listener.name.secure.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
         required unsecuredLoginStringClaim_sub=\"broker\";\n",
        chain_file.display()
    );
    let (_kafka, address, secure) = secure_broker(folder.path(), properties).await;
    let issuer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", issuer.local_addr().unwrap());
    tokio::spawn(issue_tokens(issuer));
    let from_issuer = |secret: &str| {
        let client_secret = Box::new(Password::Given(secret.into()));
        Password::FromIssuer(TokenIssuer {
            url: url.clone(),
            client_id: "node".into(),
            client_secret,
            scope: "kafka".into(),
        })
    };
    let certificate = ClientCertificate { chain_file, key_file };
    let connection = |password, certificate| {
        let extensions = [("logicalCluster".into(), "lkc-1".into()), ("identityPoolId".into(), "a,b".into())].into();
        let login = Some(Login { mechanism: SaslMechanism::OAuthBearer, user: "node".into(), password, extensions });
        KafkaConnection::secure(&address, SecureConnection { login, certificate, ..secure.clone() })
    };
    for (fetch, from) in [(FetchBy::Direct, 0), (FetchBy::Librdkafka, 10)] {
        let log = log_of(connection(from_issuer("secret"), Some(certificate.clone())), None, fetch);
        log.ensure_topics().await.unwrap();
        log.publish(records(SHARD, 0..10)).await.unwrap();
        assert_eq!(read(&mut *log.open(SHARD, from, None).unwrap(), 10).await.unwrap()[0].0, from);
        assert_eq!(log.end_offset(SHARD).await, Ok(from + 10));
    }
    for (password, certificate, names) in [
        (from_issuer("wrong"), Some(certificate.clone()), "oauth_token_url"),
        (Password::Given(token_until(1)), Some(certificate), "rejects the token"),
        (from_issuer("secret"), None, "certificate_file"),
    ] {
        until(async || examine(connection(password.clone(), certificate.clone())).await.contains(names)).await;
    }
}
