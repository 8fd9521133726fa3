//! Which keys and values a configuration may have.

use clicktally_node::config::Config;
use serde_json::json;

use super::load;

#[test]
fn an_unknown_key_names_the_nearest_known_one() {
    let error = load("[node]\nhttp_listn = \"127.0.0.1:1\"").unwrap_err().to_string();
    assert!(error.contains("http_listn") && error.contains("did you mean 'http_listen'"), "{error}");
    let error = load("[clutser]\nname = \"x\"").unwrap_err().to_string();
    assert!(error.contains("did you mean 'cluster'"), "{error}");
}

#[test]
fn impossible_values_say_what_is_possible() {
    for (text, expected) in [
        ("[log]\ntopic_prefix = 'a b'", "log.topic_prefix must be"),
        ("[log]\ntls = true\nkey_file = 'k'", "must both be set"),
        ("[log]\noauth_token_url = 'http://login.example.com'", "https://"),
        ("[log]\noauth_token_url = 'https://login.example.com'", "oauthbearer"),
        ("[log]\noauth_extensions = ['logicalCluster=lkc-1']", "oauthbearer"),
        ("[log]\noauth_extensions = ['extension_logicalCluster=lkc-1']", "NAME=VALUE"),
        ("[log]\noauth_extensions = ['auth=Bearer x']", "NAME=VALUE"),
        ("[log]\noauth_extensions = ['pool=a', 'pool=b']", "NAME=VALUE"),
        ("[log]\noauth_extensions = [\"pool=a\\u0001\"]", "NAME=VALUE"),
        ("[node]\ntls_version_min = '1.1'", "node.tls_version_min must be"),
        ("[capture]\nallowed_origins = ['https://shop.example.com/']", "without a path"),
        ("[capture]\nallowed_origins = ['*']", "wildcard"),
        ("[fraud]\nmode = 'block'", "block"),
        ("[fraud]\npublishes_nightly_verdicts = 'sometimes'", "expected a boolean"),
        ("[fraud]\nrisk_percent = 101", "fraud.risk_percent"),
        ("[fraud]\nallowed_addresses = ['10.0.0.0/8', '10.0.0']", "a list with '10.0.0'"),
        ("[fraud]\ntoken_sources = ['anonymous']", "needs capture.link_keys"),
        ("[fraud]\ntoken_sources = ['shop']\n[capture]\nlink_keys = 'k'", "no source is named 'shop'"),
        ("[webhooks]\nurl_file = 'u'", "every POST is signed"),
        ("[webhooks]\nallowed_hosts = ['https://a.example.com']", "webhooks.allowed_hosts must be"),
        ("[webhooks]\nnearly_spent_percent = 100", "webhooks.nearly_spent_percent"),
        ("[privacy]\nlog_days_max = 7", "privacy.log_days_max must be at least 8"),
        ("[node]\nid = 0", "node.id"),
        ("[node]\nhttp_listen = \"nowhere\"", "IP:PORT"),
        ("[node]\nhttp_listen = '0.0.0.0:1'\ninsecure = true", "node.http_listen, so callers need keys"),
        (
            "[admin]\nlisten = '[::]:1'\ntls_ca = 'a'\ntls_certificate = 'b'\ntls_key = 'c'",
            "admin.listen, so callers need keys",
        ),
        ("[[sources]]\nname = 'anonymous'", "capture.allowed_origins: list them"),
        (
            "[capture]\nallowed_origins = ['https://shop.example.com']\n[[sources]]\nname = 'shop'",
            "sources.token must be",
        ),
        ("[admin]\nlisten = \"127.0.0.1:9\"", "must all be set"),
        ("[cluster]\ngroups = 0", "cluster.groups"),
        ("[cluster]\nelection_min_ms = 60", "heartbeat_ms"),
        ("[cluster]\nsnapshot_every_entries = 0", "snapshot_every_entries"),
        ("[cluster]\nsnapshot_every_bytes = 1", "snapshot_every_bytes"),
        ("[cluster]\nstate_bytes_max = 1", "state_bytes_max"),
        ("[log]\nfetch = \"telepathy\"", "telepathy"),
        ("[stream]\ncheckpoint_ms = 1", "checkpoint_ms"),
        ("[event_time]\nallowed_lateness_ms = 36000000", "allowed_lateness_ms"),
        ("[node]\nroles = [\"juggle\"]", "juggle"),
        ("[node]\nid = 9007199254740992", "node.id must be 1 to 9007199254740991"),
        ("[node]\nroles = []", "node.roles"),
        ("[node]\nroles = [\"serve\", \"serve\"]", "each once"),
        ("[node]\nhttp_listen = \"127.0.0.1:0\"", "node.http_listen"),
        ("[node]\npublic_url = \"clicks.example.com\"", "node.public_url must be an http(s):// URL"),
        ("[node]\nhttp_advertise = \"node-1\"", "node.http_advertise must be HOST:PORT"),
        ("[node]\npeer_listen = \"127.0.0.1:8080\"", "must differ"),
        ("[node]\ndata_dir = \"\"", "node.data_dir"),
        ("[node]\nactor_threads = 0", "node.actor_threads"),
        ("[node]\ntls_key = \"key.pem\"", "must both be set"),
        ("[cluster]\nname = \"\"", "cluster.name"),
        ("[cluster]\nheartbeat_ms = 0", "cluster.heartbeat_ms"),
        ("[cluster]\nnode_lease_ms = 36000000", "cluster.node_lease_ms"),
        ("[cluster.peers]\n1 = \"a:1\"\n01 = \"b:1\"", "cluster.peers"),
        ("[cluster.peers]\n1 = \"a:1\"\n2 = \"a:1\"", "different addresses"),
        ("[cluster.peers]\n1 = \"a\"", "HOST:PORT"),
        ("[cluster.peers]\n2 = \"a:1\"", "cluster.peers lacks this node (1)"),
        ("[cluster]\njoins = true", "cluster.joins needs cluster.peers"),
        ("[cluster]\njoins = true\n[cluster.peers]\n1 = \"a:1\"", "remove cluster.joins"),
        ("[cluster]\nauto_join = true", "needs node.peer_advertise"),
        ("[node]\npeer_advertise = 'a:1'\n[cluster]\nauto_join = true", "at least three"),
        ("[node]\nroles = ['capture']\n[cluster]\ntransient = true", "needs cluster.auto_join"),
        ("[cluster]\nauto_join = true\ntransient = true", "without aggregate"),
        ("[node]\nroles = ['capture']\n[cluster]\nauto_join = true\npeers.1 = 'a:1'", "needs node.peer_advertise"),
        ("[cluster]\nholds_replicas = false", "needs node.roles"),
        ("[node]\nroles = ['capture']\n[cluster]\nholds_replicas = false", "false needs cluster.auto_join"),
        ("[node]\nroles = ['capture']\n[cluster]\nholds_replicas = false\nauto_join = true", "without this node"),
        ("[log]\nbrokers = \"\"", "log.brokers"),
        ("[log]\nbrokers = \"kafka\"", "log.brokers must be HOST:PORT"),
        ("[log]\nreplication = 33", "log.replication must be 0 to"),
        ("[postgres]\nurl = \"mysql://db/x\"", "postgres.url must be postgres://"),
        ("[event_time]\nout_of_orderness_ms = 36000000", "event_time.out_of_orderness_ms"),
        ("[event_time]\nretain_final_ms = 864000000", "event_time.retain_final_ms"),
        ("[event_time]\nmax_ahead_ms = -1", "event_time.max_ahead_ms"),
        ("[budget]\ncounting_lag_max_ms = 0", "budget.counting_lag_max_ms"),
        ("[stream]\ncheckpoint_ms = 6000", "twice stream.checkpoint_ms"),
        ("[archive]\nlocation = \"s3://\"", "archive.location must be a folder, s3://BUCKET/PREFIX"),
        ("[archive]\nflush_rows = 0", "archive.flush_rows"),
        ("[archive]\nflush_ms = 0", "archive.flush_ms"),
        ("[invoices]\nseries = \"a/b\"", "invoices.series"),
        ("[invoices]\nseller_country = \"Germany\"", "invoices.seller_country"),
        ("[invoices]\nseller_iban = \"DE89370400440532013001\"", "invoices.seller_iban"),
        ("[invoices]\nseller_bic = \"COBADEFF\"", "needs invoices.seller_iban"),
        ("[invoices]\nvat_basis_points = 10001", "invoices.vat_basis_points"),
        ("[billing]\nrepeats_within_days = 91", "billing.repeats_within_days"),
        ("[billing]\nmemory_mib = 15", "billing.memory_mib"),
        ("[nightly]\nschedule = \"3 o'clock\"", "nightly.schedule"),
        ("[nightly]\ntime_zone = \"Mars\"", "nightly.time_zone"),
        ("[[sources]]\nname = \"\"\ntoken = \"0123456789abcdef\"", "sources.name"),
        ("[[sources]]\nname = \"shop\"\ntoken = \"short\"", "sources.token"),
        ("[region]\nname = 'US East'", "region.name must be"),
        ("[region]\nnumber = 1", "needs region.name"),
        ("[region]\nname = 'us'\nnumber = 8", "region.number must be 0 to 7"),
        ("[region]\nname = 'us'\nprimary = 'eu'", "region.number must be 1 to 7"),
        ("[region]\nname = 'eu'\nsecondaries = ['eu']", "which is the primary"),
        ("[region]\nname = 'eu'\nsecondaries = ['us', 'us']", "different names"),
        ("not toml at all", "line 1 is not TOML"),
    ] {
        let error = load(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn other_hosts_reach_no_interface_without_tls_unless_that_is_accepted() {
    let insecure =
        |keys: &str| load(&format!("access.file = 'f'\n[node]\n{keys}")).map(|config| config.insecure_listeners());
    let http_tls = "tls_certificate = 'a'\ntls_key = 'b'";
    let peer_tls = format!("[cluster]\ntls_ca = 'c'\n{http_tls}");
    for (key, own_tls, other_tls) in [("http_listen", http_tls, &*peer_tls), ("peer_listen", &peer_tls, http_tls)] {
        for address in ["0.0.0.0:1", "[::]:1", "10.1.2.3:1"] {
            let with = |more: &str| insecure(&format!("{key} = '{address}'\n{more}"));
            let error = with(other_tls).unwrap_err().to_string();
            assert!(error.contains(key) && error.contains("node.insecure = true"), "{error}");
            assert_eq!(with("insecure = true").unwrap(), [format!("node.{key}")]);
            assert!(with(own_tls).unwrap().is_empty());
        }
        for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert!(insecure(&format!("{key} = '{address}'")).unwrap().is_empty());
        }
    }
}

#[test]
fn no_service_on_another_machine_is_used_in_clear_text_unless_that_is_accepted() {
    for (key, value) in [
        ("log.brokers", "127.0.0.1:1,kafka:1"),
        ("postgres.url", "postgres://me@db/x"),
        ("postgres.url", "postgres://me@10.0.0.1/x?sslmode=prefer"),
        ("postgres.url", "postgres://me@localhost/x?host=db"),
        ("postgres.url", "postgres://me@db/x?sslmode=require&sslmode=disable"),
    ] {
        let error = load(&format!("{key} = '{value}'")).unwrap_err().to_string();
        assert!(error.contains(key) && error.contains("node.insecure = true"), "{error}");
        assert_eq!(load(&format!("node.insecure = true\n{key} = '{value}'")).unwrap().insecure_keys(), [key]);
    }
    for text in [
        "log.brokers = 'localhost:1, [::1]:1'",
        "log = { brokers = 'kafka:1', tls = true }",
        "log = { user = 'me', password = 'secret' }",
        "postgres.url = 'postgres://me@[::1]/x'",
        "postgres.url = 'postgres:///x?host=/run/postgresql'",
        "postgres.url = 'postgres://me@db/x?sslmode=verify-full'",
    ] {
        assert_eq!(load(text).unwrap().insecure_keys(), [""; 0], "{text}");
    }
    let login = load("node.insecure = true\nlog = { brokers = 'kafka:1', user = 'me', password = 'secret' }");
    assert!(login.unwrap_err().to_string().contains("log.tls must be true"));
}

#[test]
fn a_node_that_joins_is_not_a_founding_member() {
    let text = "[node]\nid = 4\n[cluster]\njoins = true\n[cluster.peers]\n1 = \"a:1\"\n2 = \"b:1\"";
    assert!(!load(text).unwrap().founders().unwrap().contains_key(&4));
}

#[test]
fn two_sources_never_share_a_token_and_one_may_have_two() {
    let source = |name: &str, token: char| {
        format!("[[sources]]\nname = \"{name}\"\ntoken = \"{}\"\n", token.to_string().repeat(16))
    };
    let error = load(&(source("shop", 'a') + &source("news", 'a'))).unwrap_err().to_string();
    assert!(error.contains("'shop' and 'news' have the same token") && !error.contains("aaaa"), "{error}");
    assert_eq!(load(&(source("shop", 'a') + &source("shop", 'b'))).unwrap().sources.len(), 2);
}

#[test]
fn sources_may_stand_beside_an_access_file_and_only_anonymous_needs_no_token() {
    let text = "access.file = 'f'\ncapture.allowed_origins = ['https://shop.example.com']\n\
                sources = [{ name = 'anonymous' }, { name = 'shop', token = '0123456789abcdef' }]";
    let shown = load(text).unwrap().masked();
    assert_eq!(Vec::from_iter(shown.sources.iter().map(|source| source.is_open())), [true, false]);
}

fn assert_bound(setting: &str, allowed: &[&str], refused: &[&str]) {
    let (section, key) = setting.split_once('.').unwrap();
    let check = |text: &str| {
        let source = json!({ "name": "shop", "token": "0123456789abcdef" });
        let mut config = json!({ "node": { "insecure": true }, "access": { "file": "f" }, "sources": [source] });
        let keys = if section == "sources" { &mut config[section][0] } else { &mut config[section] };
        keys[key] = text.into();
        serde_json::from_value::<Config>(config).unwrap().check().map_err(|error| error.to_string())
    };
    for text in allowed {
        assert_eq!(check(text), Ok(()), "{setting} must take {text:?}");
    }
    for text in refused {
        let is_refused = check(text).is_err_and(|error| error.contains(&format!("{setting} must be")));
        assert!(is_refused, "{setting} must refuse {text:?}");
    }
}

#[test]
fn each_kind_of_text_has_its_bound() {
    assert_bound(
        "log.brokers",
        &["k:9092", "10.0.0.1:1,b-1.x:65535", "[::1]:9092, k:1"],
        &["", "k", ":9092", "k:", "k:0", "k:+1", "k:65536", "k:1,", "PLAINTEXT://k:1", "a b:1", "::1:9092", "a@b:1"],
    );
    assert_bound("node.http_listen", &["0.0.0.0:1", "[::]:80"], &["", "localhost:1", "127.0.0.1", "127.0.0.1:0"]);
    assert_bound("node.http_advertise", &["", "node-1.example:80"], &["node-1", "http://node-1:80"]);
    let locations = ["", "archive", "/a/b", "file:///a", "s3://bucket", "s3://my.bucket-1/a/b c"];
    assert_bound("archive.location", &locations, &["s3://", "s3:///p", "s3://k:s@bucket/p", "gs://bucket", "S3://b"]);
    assert_bound("postgres.url", &["postgres://me@db/x", "postgresql:///x?host=/run"], &["", "me@db", "mysql://db/x"]);
    assert_bound(
        "sources.token",
        &["0123456789abcdef"],
        &["", "0123456789abcde", "0123456789 abcdef", "0123456789abcdé"],
    );
    assert_bound("cluster.name", &["clicktally", "a/b c"], &["", "a\n", "é"]);
    assert_bound("sources.name", &["shop", "Café A"], &["", "a\n", "\u{9b}", &"x".repeat(65)]);
}

#[test]
fn peers_are_different_nodes() {
    let beside_the_first = |id: &str, address: &str| load(&format!("[cluster.peers]\n1 = 'a:1'\n{id} = '{address}'"));
    assert!(load("[cluster.peers]").is_ok() && beside_the_first("2", "b:1").is_ok());
    for (id, address) in
        [("0", "b:1"), ("01", "b:1"), ("x", "b:1"), ("9007199254740992", "b:1"), ("2", "a:1"), ("2", "b")]
    {
        let error = beside_the_first(id, address).unwrap_err().to_string();
        assert!(error.contains("cluster.peers must be a table of different ids"), "{id} = {address}: {error}");
    }
}
