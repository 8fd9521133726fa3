//! What stands still on this node until an operator acts, and why. Whatever halts says so here, once: the log, the
//! metric `clicktally_halted`, `/readyz` and `/v1/cluster` follow from it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clicktally_metrics::{FIXED, registered};
use clicktally_ports::{HaltedPart, HaltedParts};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::text::time::format_time;
use futures::FutureExt;
use parking_lot::Mutex;
use prometheus::{IntGaugeVec, Opts};

use crate::retry::HALT_PAUSE;

/// The pause after an error, and as long again for the part to meet the error once more.
const QUIET_MIN: Duration = HALT_PAUSE.saturating_mul(2);

static HALTED: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let options = Opts::new(
        "clicktally_halted",
        "1 for each part of this node that is halted and needs an operator; /readyz gives the reason",
    );
    registered(IntGaugeVec::new(options, &["part", "number"]).expect(FIXED))
});

/// A part of a node that can stand still while the others go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Shard(ShardId),
    /// Hands shards of a group to this node's counting threads.
    ShardWatch(GroupId),
    WindowPublisher(GroupId),
    Placement,
    Presence,
    Leadership,
    Founding,
    Voters,
    PlannedTerms,
    Budgets,
    Credits,
    PostgreSql,
    WindowWriter,
    CatalogueWriter,
    Archive,
    VerdictArchive,
    RequestLog,
    LogClock,
    AccessFile,
    LinkKeys,
    Certificate,
    Spool,
    IssuerKeys,
    PeerCertificate,
    AdminCertificate,
    HttpInterface,
    /// A background job, which declares its own part.
    Job {
        name: &'static str,
        /// What does not happen while it is halted.
        consequence: &'static str,
    },
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Part::Shard(_) => "shard",
            Part::ShardWatch(_) => "shard watch",
            Part::WindowPublisher(_) => "window publisher",
            Part::Placement => "placement",
            Part::Presence => "presence",
            Part::Leadership => "leadership keeper",
            Part::Founding => "founding",
            Part::Voters => "voter keeper",
            Part::PlannedTerms => "planned terms",
            Part::Budgets => "budgets",
            Part::Credits => "budget credits",
            Part::PostgreSql => "postgresql",
            Part::WindowWriter => "window writer",
            Part::CatalogueWriter => "catalogue writer",
            Part::Archive => "archive",
            Part::VerdictArchive => "verdict archive",
            Part::RequestLog => "request log",
            Part::LogClock => "log clock",
            Part::AccessFile => "access file",
            Part::LinkKeys => "link keys",
            Part::Certificate => "certificate",
            Part::Spool => "spool",
            Part::IssuerKeys => "issuer keys",
            Part::PeerCertificate => "peer certificate",
            Part::AdminCertificate => "admin certificate",
            Part::HttpInterface => "http interface",
            Part::Job { name, .. } => name,
        }
    }

    pub fn number(self) -> Option<u64> {
        match self {
            Part::Shard(shard) => Some(shard.0.into()),
            Part::ShardWatch(group) | Part::WindowPublisher(group) => Some(group.0.into()),
            _ => None,
        }
    }

    fn consequence(self) -> &'static str {
        match self {
            Part::Shard(_) => "its clicks wait in Kafka, uncounted, and every budget of its group fails closed",
            Part::ShardWatch(_) => "shards that move to this node are not counted",
            Part::WindowPublisher(_) => "no window of the group reaches the topic or PostgreSQL while this node leads",
            Part::Placement => "no shard moves while this node leads the group",
            Part::Presence => "the other nodes consider this node dead",
            Part::Leadership => "leadership does not move to the preferred node",
            Part::Founding => "a new cluster has no id, so its windows are published late",
            Part::Voters => "no dead voter is replaced in the groups that this node leads",
            Part::PlannedTerms => "budgets use the previous terms, and invoices wait, while this node leads",
            Part::Budgets => "campaigns that are no longer checked stay in memory",
            Part::Credits => "invalid clicks are not credited to budgets of groups that this node leads",
            Part::PostgreSql => "reports, invoices and the archive are delayed",
            Part::WindowWriter => "reports are not updated",
            Part::CatalogueWriter => "new campaign terms are not billable",
            Part::Archive => "invoices wait, and Kafka deletes no old record",
            Part::VerdictArchive => "invoices wait, and Kafka deletes no old record",
            Part::RequestLog => "changes are not written to the audit log, and are eventually rejected",
            Part::LogClock => "this node pauses every campaign, because it cannot tell how fresh the counts are",
            Part::AccessFile => "callers are authorised with the previous access file",
            Part::LinkKeys => "links are verified with the previous keys",
            Part::Certificate => "clients get the previous certificate, until it expires",
            Part::Spool => "clicks that were acknowledged with ack=fast are not counted",
            Part::IssuerKeys => "tokens are checked with their issuer's previous keys",
            Part::PeerCertificate => "other nodes get the previous certificate, until it expires",
            Part::AdminCertificate => "the admin interface uses the previous certificates",
            Part::HttpInterface => "this node serves no HTTP requests",
            Part::Job { consequence, .. } => consequence,
        }
    }
}

struct Halt {
    reason: String,
    since_ms: UnixMillis,
    /// When it was last noted, in monotonic time.
    noted_at: Duration,
}

/// The halted parts of one node.
pub struct Halts {
    clock: Arc<dyn Clock>,
    parts: Mutex<BTreeMap<Part, Halt>>,
}

impl Halts {
    pub fn new(clock: Arc<dyn Clock>) -> Halts {
        Halts { clock, parts: Mutex::default() }
    }

    /// Notes that `part` does not go on before an operator acts. A part that looks again from time to time may note the
    /// same again: the log gets it once.
    pub fn halted(&self, part: Part, reason: &dyn Display) {
        let (reason, noted_at) = (reason.to_string(), self.clock.monotonic());
        let mut parts = self.parts.lock();
        match parts.get_mut(&part) {
            Some(halt) => {
                halt.noted_at = noted_at;
                if halt.reason == reason {
                    return;
                }
                halt.reason.clone_from(&reason);
            }
            None => {
                parts.insert(part, Halt { reason: reason.clone(), since_ms: self.clock.now_ms(), noted_at });
                gauge(part).inc();
            }
        }
        drop(parts);
        let (name, number, consequence) = (part.name(), part.number(), part.consequence());
        tracing::error!(part = name, number, %reason, consequence, "halted until an operator acts");
    }

    /// Notes that `part` works, again or still.
    pub fn works(&self, part: Part) {
        if self.parts.lock().remove(&part).is_some() {
            gauge(part).dec();
            tracing::info!(part = part.name(), number = part.number(), "no longer halted");
        }
    }

    /// The same after a round that may have had nothing to do. The halt ends only once its error has stayed away for
    /// a while: every gap would restart the waiting time of the alert.
    pub fn seems_to_work(&self, part: Part) {
        let noted_at = self.parts.lock().get(&part).map(|halt| halt.noted_at);
        if noted_at.is_some_and(|at| self.clock.monotonic() >= at + QUIET_MIN) {
            self.works(part);
        }
    }

    /// Runs a task for as long as it lives. A panic would otherwise end it in silence.
    pub async fn supervise<T>(&self, part: Part, task: impl Future<Output = T>) -> T {
        match AssertUnwindSafe(task).catch_unwind().await {
            Ok(done) => done,
            Err(panic) => {
                self.halted(part, &"its task panicked (see the log); restart this node and report the panic");
                std::panic::resume_unwind(panic)
            }
        }
    }
}

fn gauge(part: Part) -> prometheus::IntGauge {
    let number = part.number().map_or_else(String::new, |number| number.to_string());
    HALTED.with_label_values(&[part.name(), number.as_str()])
}

impl HaltedParts for Halts {
    fn halted(&self) -> Vec<HaltedPart> {
        let parts = self.parts.lock();
        let show = |(part, halt): (&Part, &Halt)| HaltedPart {
            part: part.name().to_owned(),
            number: part.number(),
            consequence: part.consequence().to_owned(),
            reason: halt.reason.clone(),
            since: format_time(halt.since_ms),
        };
        parts.iter().map(show).collect()
    }
}
