//! Decides whether the topic in the broker is the one that replicated state was counted from. Pure.

use clicktally_proto::click_log::LogError;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::log_id::LogId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recognised {
    /// The topic is unchanged, so the committed offsets are valid.
    Same,
    /// The group has no topic id yet, and must record this id before anything is read.
    First(LogId),
    /// The topic was replaced. Reading on would count other clicks under the previous topic's offsets.
    Other(LogError),
}

/// Compares the topic id in replicated state (`counted`) with the id that Kafka reports (`found`). A topic without an
/// id cannot be checked.
pub fn recognise(counted: Option<LogId>, found: Option<LogId>) -> Recognised {
    match (counted, found) {
        (_, None) => Recognised::Same,
        (None, Some(found)) => Recognised::First(found),
        (Some(counted), Some(found)) => match LogError::of_other_log(counted, found) {
            Some(error) if !is_broken("log-identity-ignored") => Recognised::Other(error),
            _ => Recognised::Same,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topic_that_was_counted_is_read_on() {
        let [one, two] = [LogId([1; 16]), LogId([2; 16])];
        assert_eq!(recognise(None, Some(one)), Recognised::First(one));
        assert_eq!(recognise(Some(one), Some(one)), Recognised::Same);
        let Recognised::Other(error) = recognise(Some(one), Some(two)) else { panic!("another topic is read on") };
        assert!(
            error.to_string().contains(&one.to_string()) && error.to_string().contains(&two.to_string()),
            "{error}"
        );
        assert_eq!(recognise(Some(one), None), Recognised::Same, "the log gives no ids");
    }
}
