//! A scheduler and two executors, each a process, with certificates. One of the executors is killed in a query.

use std::path::PathBuf;

use clicktally_chaos::budget_watch::{PRICE_MICROS, set_terms};
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use clicktally_embedded::child::{Child, ChildSpec};
use nix::sys::signal::Signal;

use crate::peer_tls::make_certificate;

const LISTENS: &str = "the executor listens on ";
const TAKES_A_PART: &str = "takes a part of a query";

struct Executor {
    child: Child,
    log: PathBuf,
    address: String,
}

impl Executor {
    async fn start(trial: &Trial, name: &str, settings: &[(&str, &str)]) -> Executor {
        let log = trial.folder().join(format!("{name}.log"));
        let config = trial.cluster.nodes[0].config().display().to_string();
        let environment = settings.iter().chain(&[("CLICKTALLY_LOG", "warn,clicktally_billing=debug")]);
        let spec = ChildSpec {
            service: "executor",
            program: binary_beside_this_program().unwrap().display().to_string(),
            arguments: ["billing", "executor", "--listen=127.0.0.1:0", "--config", &config].map(str::to_owned).into(),
            environment: environment.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            log: log.clone(),
            ready_line: Some(LISTENS),
            orphan_signal: Signal::SIGKILL,
            run_as: None,
        };
        let mut child = Child::spawn(spec).await.unwrap();
        child.wait_ready(HANG_MAX).await.unwrap();
        let said = std::fs::read_to_string(&log).unwrap();
        let address = said.lines().find_map(|line| line.strip_prefix(LISTENS)).unwrap().to_owned();
        Executor { child, log, address }
    }

    fn parts_taken(&self) -> usize {
        std::fs::read_to_string(&self.log).unwrap().matches(TAKES_A_PART).count()
    }
}

#[tokio::test]
#[ignore = "long"]
async fn executors_bill_a_day_as_one_machine_does_although_one_is_killed_and_answer_no_stranger() {
    let trial = Trial::start().await.unwrap();
    set_terms(&trial.cluster.client, 1, 50 * PRICE_MICROS, 50 * PRICE_MICROS).await.unwrap();
    trial.load(&[]).await.unwrap();
    let run = async |settings: &[(&str, &str)]| {
        trial.cluster.run_verb("billing", &["run", "--day=all", "--output=json"], settings).await
    };
    let books = async || trial.cluster.bill("show", "all", &["--output=json"]).await.unwrap();
    let (alone, books_alone) = (run(&[]).await.unwrap(), books().await);
    assert!(trial.database.billed().await.unwrap().clicks > 0);

    let path = |name: &str| trial.folder().join(name).display().to_string();
    let (certificate, key) = (path("executor.pem"), path("executor.key"));
    make_certificate(&certificate, &key);
    let secure = [
        ("CLICKTALLY_CLUSTER__TLS_CA", certificate.as_str()),
        ("CLICKTALLY_CLUSTER__TLS_CERTIFICATE", &certificate),
        ("CLICKTALLY_CLUSTER__TLS_KEY", &key),
    ];
    let (stays, dies) =
        (Executor::start(&trial, "stays", &secure).await, Executor::start(&trial, "dies", &secure).await);
    let addresses = format!("{},{}", stays.address, dies.address);
    let named = [("CLICKTALLY_BILLING__EXECUTORS", addresses.as_str())];
    let settings = [&secure[..], &named].concat();

    let (other_certificate, other_key) = (path("stranger.pem"), path("stranger.key"));
    make_certificate(&other_certificate, &other_key);
    let stranger = [(secure[1].0, other_certificate.as_str()), (secure[2].0, &other_key), secure[0], named[0]];
    for settings in [&named[..], &stranger] {
        let error = run(settings).await.unwrap_err().to_string();
        assert!(error.contains("no executor can take part"), "{error}");
    }
    assert_eq!((stays.parts_taken(), dies.parts_taken()), (0, 0));

    assert_eq!((run(&settings).await.unwrap(), books().await), (alone.clone(), books_alone.clone()));
    let parts_of_a_run = dies.parts_taken();
    assert!(stays.parts_taken() > 0 && parts_of_a_run > 0);

    let kill = async {
        let is_at_work = async || {
            anyhow::ensure!(dies.parts_taken() > parts_of_a_run, "it has no new part");
            Ok(())
        };
        trial.until("the second run has begun", is_at_work).await.unwrap();
        dies.child.kill().await;
    };
    let (after_the_kill, ()) = tokio::join!(run(&settings), kill);
    assert_eq!((after_the_kill.unwrap(), books().await), (alone, books_alone));
    stays.child.stop(Signal::SIGTERM, HANG_MAX).await.unwrap();
}
