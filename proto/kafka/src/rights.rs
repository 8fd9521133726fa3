//! The operations of Kafka's ACLs that this system needs, and the error for one that is denied.

use clicktally_proto::click_log::LogError;

/// The numbers are Kafka's codes of the operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    Read = 3,
    Write = 4,
    Create = 5,
    Describe = 8,
    DescribeConfigs = 10,
    AlterConfigs = 11,
}

impl Right {
    /// `granted`: the authorised operations of a Metadata response.
    pub(crate) fn is_in(self, granted: u32) -> bool {
        granted & (1 << self as u32) != 0
    }

    /// Names the right, and the command that grants it.
    pub(crate) fn missing_on_topic(self, topic: &str) -> String {
        self.missing("topic", topic)
    }

    pub(crate) fn missing_on_group(self, group: &str) -> String {
        self.missing("group", group)
    }

    fn missing(self, kind: &str, name: &str) -> String {
        format!(
            "this Kafka user lacks the right {self:?} on {kind} {name}: grant it with kafka-acls.sh --add \
             --allow-principal User:NAME --operation {self:?} --{kind} {name}"
        )
    }
}

/// A refusal of authorisation is permanent.
pub(crate) fn denied(right: Right, topic: &str) -> LogError {
    LogError::Fatal(right.missing_on_topic(topic))
}
