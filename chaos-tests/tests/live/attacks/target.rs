//! The system under attack, and the login service that it trusts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Output;

use axum::Router;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::token_issuer::{ISSUER_ENTRY, IssuerKey};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::up;

pub(super) const KEY: IssuerKey = IssuerKey(1);

/// It has the campaigns "acme" and "rival", each of the advertiser of that name.
pub(super) struct Target {
    up: Child,
    folder: TempDir,
    /// What `up` has printed.
    pub(super) environment: BTreeMap<String, String>,
    /// That of the first node, which takes all attacks.
    pub(super) config: Config,
    /// What the login service answers.
    pub(super) key_set: watch::Sender<String>,
    pub(super) login_address: String,
    /// The paths that it was asked for, other than that of its keys.
    pub(super) stray_calls: watch::Sender<Vec<String>>,
}

/// The token of a caller who is named like the role. The advertiser is "acme".
pub(super) fn token(role: &str) -> String {
    KEY.token(json!({"sub": role, "role": role, "advertiser_id": "acme"}))
}

pub(super) fn terms(name: &str) -> Value {
    let money = json!({"amount_micros": 1_000, "currency": "EUR"});
    json!({"campaign_id": name, "advertiser_id": name, "cost_per_click": money, "budget": money})
}

pub(super) fn click(event_id: &str) -> Value {
    json!({"event_id": event_id, "timestamp": SystemClock.now_ms() / 1_000, "campaign_id": "acme", "ad_id": 1})
}

impl Target {
    pub(super) async fn start() -> Target {
        let (key_set, stray_calls) = (watch::Sender::new(KEY.key_set()), watch::Sender::new(Vec::new()));
        let (published, calls) = (key_set.clone(), stray_calls.clone());
        let login = Router::new().fallback(move |uri: axum::http::Uri| {
            calls.send_modify(|calls| calls.extend((uri != "/keys").then(|| uri.to_string())));
            std::future::ready(published.borrow().clone())
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let login_address = listener.local_addr().unwrap().to_string();
        tokio::spawn(axum::serve(listener, login).into_future());

        let folder = tempfile::Builder::new().prefix("clicktally-attacks-").tempdir().unwrap();
        let [access, settings, data, log] =
            ["access.toml", "settings.toml", "data", "up.log"].map(|name| folder.path().join(name));
        std::fs::write(&access, format!("{ISSUER_ENTRY}keys_url = 'http://{login_address}/keys'\nkeys_refresh_s = 1"))
            .unwrap();
        std::fs::write(&settings, format!("[access]\nfile = {access:?}")).unwrap();
        let (up, environment) = up::start(&data, &log, &["--secure", "--settings", settings.to_str().unwrap()]).await;
        let config = Config::load(Some(&data.join("node-1.toml"))).unwrap();
        let target = Target { up, folder, environment, config, key_set, login_address, stray_calls };
        for name in ["acme", "rival"] {
            let (path, terms) = (format!("/v1/campaigns/{name}"), terms(name).to_string());
            let (status, answer) = target.admin(&token("operator"), &path, &["-XPUT", "-d", &terms]).await;
            assert_eq!(status, 200, "{answer}");
        }
        target
    }

    pub(super) async fn stop(self) {
        up::stop(self.up).await;
    }

    pub(super) fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Status and body of the answer at the public port. `more`: arguments of curl.
    pub(super) async fn public(&self, token: &str, path: &str, more: &[&str]) -> (u16, Value) {
        self.curl(token, &format!("https://{}{path}", self.config.node.http_listen), more).await
    }

    /// The same at the admin port, with the operator's certificate.
    pub(super) async fn admin(&self, token: &str, path: &str, more: &[&str]) -> (u16, Value) {
        let more = [more, &["--cert", &self.environment["CLICKTALLY_CLIENT_CERTIFICATE"]]].concat();
        self.curl(token, &format!("https://{}{path}", self.config.admin.listen), &more).await
    }

    /// Status 0: there was no answer. A 503 is asked again, because a busy machine may cause it.
    pub(super) async fn curl(&self, token: &str, url: &str, more: &[&str]) -> (u16, Value) {
        let (ca, bearer) = (&self.environment["SSL_CERT_FILE"], format!("Authorization: Bearer {token}"));
        // Over HTTP/2, curl 7.88 can lose a refusal that comes before the node has read the body.
        let arguments =
            [&["-s", "--http1.1", "--noproxy", "*", "--cacert", ca, "-H", &bearer, "-w", "\n%{http_code}", url], more]
                .concat();
        let answered = eventually(url, HANG_MAX, async || {
            let printed = String::from_utf8(self.run("curl", &arguments).await.stdout)?;
            let (body, status) = printed.rsplit_once('\n').unwrap();
            anyhow::ensure!(status != "503", "{body}");
            Ok((status.parse()?, serde_json::from_str(body).unwrap_or_default()))
        });
        answered.await.unwrap()
    }

    pub(super) async fn until(&self, token: &str, path: &str, expected: impl Fn(u16, &Value) -> bool) {
        let look = async || {
            let (status, answer) = self.public(token, path, &[]).await;
            expected(status, &answer).then_some(()).ok_or(format!("{status} {answer}"))
        };
        eventually(path, HANG_MAX, look).await.unwrap();
    }

    /// A program, in the environment that `up` has printed.
    pub(super) async fn run(&self, program: &str, arguments: &[&str]) -> Output {
        let mut command = Command::new(program);
        command.args(arguments).envs(&self.environment).current_dir(self.folder.path());
        command.stdin(std::process::Stdio::null()).output().await.unwrap()
    }
}
