//! What the client tells its program.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReportKind {
    /// Sending it again cannot succeed.
    Refused,
    /// The client has given it up, so it may not be counted.
    Dropped,
    /// It is stored.
    Warned,
    /// No node answers well, and the client keeps trying.
    Delayed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Subject {
    Click,
    Impressions,
    Conversion,
    Check,
}

/// Its `Display` has no personal field of the item.
#[derive(Clone, Serialize)]
#[non_exhaustive]
pub struct Report {
    pub kind: ReportKind,
    pub subject: Subject,
    pub detail: String,
    /// The fields as they were sent, with the event id. `None` if the report is about no single item.
    pub item: Option<Value>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.item.as_ref().and_then(|item| item.get("event_id").or(item.get("ad_id")));
        let name = name.map(|name| format!(" {name}")).unwrap_or_default();
        let [subject, kind] =
            [format!("{:?}", self.subject), format!("{:?}", self.kind)].map(|word| word.to_lowercase());
        write!(f, "{subject}{name} {kind}: {}", self.detail)
    }
}

#[derive(Clone)]
pub(super) struct Reporter {
    pub(super) subject: Subject,
    pub(super) on_report: Arc<dyn Fn(Report) + Send + Sync>,
}

impl Reporter {
    /// A panic of the program's own function must not stop a sender. The panic's message is printed as usual.
    pub(super) fn tell(&self, kind: ReportKind, detail: impl Into<String>, item: Option<Value>) {
        let report = Report { kind, subject: self.subject, detail: detail.into(), item };
        drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| (self.on_report)(report))));
    }
}
