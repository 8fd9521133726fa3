//! Every part of a node that can halt reports it at once, in the log, in the metric, and in the list that `/readyz` and
//! `cluster status` show. `live/halted_parts.rs` follows halts to these four places on real processes.

use std::process::Command;
use std::sync::Arc;

use clicktally_ports::HaltedParts;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_runtime::halts::{Halts, Part};

use crate::metrics::metrics_page;

const IS_ALONE: &str = "TEST_HAS_ITS_OWN_PROCESS";

/// Runs the calling test alone in a new process.
fn pass_alone() -> anyhow::Result<()> {
    let mut program = Command::new(std::env::current_exe()?);
    let output = program.args(["--exact", std::thread::current().name().unwrap()]).env(IS_ALONE, "1").output()?;
    let said = String::from_utf8(output.stdout)?;
    assert!(said.contains("test result: ok. 1 passed"), "{said}");
    Ok(())
}

/// Lists parts, and does not compile while one is missing.
macro_rules! all_parts {
    ($($part:ident $(($number:expr))?),+) => {{
        let _is_complete = |part| match part { $(Part::$part { .. } => {})+ Part::Job { .. } => {} };
        [$(Part::$part $(($number))?,)+ Part::Job { name: "a job", consequence: "nothing" }]
    }};
}

#[tokio::test]
async fn every_part_whose_task_dies_is_reported_everywhere_before_the_task_has_ended() -> anyhow::Result<()> {
    // The log output and the metrics belong to the process, and other tests halt the same parts.
    if std::env::var_os(IS_ALONE).is_none() {
        return pass_alone();
    }
    let log = tempfile::NamedTempFile::new()?;
    tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen()?).init();
    let halts = Arc::new(Halts::new(Arc::new(SystemClock)));
    let parts = all_parts! {
        Shard(ShardId(3)), ShardWatch(GroupId(1)), WindowPublisher(GroupId(1)), Placement, Presence, Leadership,
        Founding, Voters, PlannedTerms, Budgets, Credits, PostgreSql, WindowWriter, CatalogueWriter, Archive,
        VerdictArchive, RequestLog, LogClock, AccessFile, LinkKeys, Certificate, Spool, IssuerKeys, PeerCertificate,
        AdminCertificate, HttpInterface
    };
    for part in parts {
        let label = format!("part=\"{}\"", part.name());
        let reported = || {
            anyhow::Ok([
                std::fs::read_to_string(log.path())?.contains(&format!("halted until an operator acts {label}")),
                metrics_page().contains(&format!("{label}}} 1")),
                HaltedParts::halted(&*halts).iter().any(|halted| halted.part == part.name()),
            ])
        };
        assert_eq!(reported()?, [false; 3], "{part:?} has the name of another part");
        let supervisor = Arc::clone(&halts);
        let task = tokio::spawn(async move { supervisor.supervise(part, async { panic!("a mistake") }).await });
        assert!(task.await.is_err());
        assert_eq!(reported()?, [true; 3], "{part:?}");
        halts.works(part);
        assert_eq!(reported()?, [true, false, false], "{part:?} works again");
    }
    Ok(())
}
