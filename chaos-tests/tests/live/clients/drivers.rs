//! One way to call each client. A command is a call, its argument, and how often it is made.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_client::{Client, Impression, Options};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::programs::{PROJECT, printed};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Python,
    JavaScript,
    Rust,
}

/// A folder outside the clone, in which both packages are installed as the guide says.
pub(super) struct Installed(pub(super) PathBuf);

impl Installed {
    pub(super) async fn at(folder: &Path) -> Installed {
        std::fs::write(folder.join("package.json"), "{}").unwrap();
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--target=python", &format!("{PROJECT}/api/client-python")]);
        let mut npm = Command::new("npm");
        npm.args(["install", "--install-links", "--no-audit", "--no-fund", &format!("{PROJECT}/api/client-js")]);
        tokio::join!(printed(pip.current_dir(folder)), printed(npm.current_dir(folder)));
        Installed(folder.to_owned())
    }

    /// Saves a program beside the packages, and returns the command that runs it.
    pub(super) fn program(&self, language: Language, name: &str, text: &str) -> Command {
        let (runner, ending) = if language == Language::Python { ("python3", "py") } else { ("node", "mjs") };
        let file = self.0.join(format!("{name}.{ending}"));
        std::fs::write(&file, text).unwrap();
        let mut command = Command::new(runner);
        command.arg(file).env("PYTHONPATH", self.0.join("python")).kill_on_drop(true);
        command
    }
}

enum Calls {
    Program(Box<(Child, Lines<BufReader<ChildStdout>>)>),
    Own(Client),
}

pub(super) struct Driver {
    calls: Calls,
    reports: Arc<Mutex<Vec<Value>>>,
}

impl Driver {
    pub(super) fn start(
        language: Language,
        installed: &Installed,
        urls: &[&str],
        key: &str,
        queue_max: usize,
    ) -> Driver {
        let reports = Arc::<Mutex<Vec<Value>>>::default();
        let text = match language {
            Language::Python => include_str!("driver.py"),
            Language::JavaScript => include_str!("driver.mjs"),
            Language::Rust => {
                let told = Arc::clone(&reports);
                let on_report = Arc::new(move |report| told.lock().push(json!(report)));
                let options = Options { key: Some(key.to_owned()), queue_max, close_timeout: HANG_MAX, on_report };
                return Driver {
                    calls: Calls::Own(Client::with_options(urls.iter().copied(), options).unwrap()),
                    reports,
                };
            }
        };
        let mut command = installed.program(language, "driver", text);
        command.args([key, &queue_max.to_string()]).args(urls).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Driver { calls: Calls::Program(Box::new((child, lines))), reports }
    }

    /// Returns how many of the calls have returned true.
    pub(super) async fn call(&mut self, call: &str, argument: Value, times: usize) -> usize {
        match &mut self.calls {
            Calls::Program(program) => {
                let (child, lines) = &mut **program;
                let line = format!("{}\n", json!([call, argument, times]));
                child.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
                let answer = lines.next_line().await.unwrap().expect("the driver is alive");
                let (yes, told): (usize, Vec<Value>) = serde_json::from_str(&answer).unwrap();
                self.reports.lock().extend(told);
                yes
            }
            Calls::Own(client) if call == "close" => client.close().await.into(),
            Calls::Own(client) => {
                let [ad_id, campaign_id] = ["ad_id", "campaign_id"].map(|field| argument[field].as_str());
                let once = |_: &usize| match call {
                    "click" => client.click(&argument),
                    "conversion" => client.conversion(&argument),
                    "impressions" => {
                        client.impressions(Impression { ad_id: ad_id.unwrap(), campaign_id, publisher: None }, 1)
                    }
                    _ => client.may_serve(argument.as_str().unwrap()),
                };
                (0..times).filter(once).count()
            }
        }
    }

    /// The reports of this kind and subject, up to the last call.
    pub(super) fn reports(&self, kind: &str, subject: &str) -> Vec<Value> {
        self.reports.lock().iter().filter(|told| told["kind"] == kind && told["subject"] == subject).cloned().collect()
    }
}
