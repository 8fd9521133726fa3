//! Which executors get tasks of the running stage, and which are to blame for a failure. Pure.
//!
//! A failed task does not tell whether the executor or the task is at fault. So its executor is excluded from the rest
//! of the stage, and Ballista retries the task on another. If the stage then succeeds, the executor is sick. If no
//! executor is left, the failure is the stage's.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::TaskFailure;

/// An executor that is lost so often in one stage is excluded. A task may be killing it, and it may restart for ever.
const LOSSES_MAX: u32 = 3;

#[derive(Debug, Default)]
struct Member {
    /// It is connected, or its first call is not answered yet.
    is_reachable: bool,
    /// The newest one. It stays until the stage ends.
    fault: Option<String>,
    losses: u32,
    has_failed: bool,
}

#[derive(Debug)]
pub(super) struct Roster {
    /// By address.
    members: BTreeMap<String, Member>,
    /// The indexes of the stage's jobs. Ballista repeats those of a lost executor, so some are reported twice.
    pub(super) finished: BTreeSet<usize>,
    /// The newest failure of a task, with its executor.
    pub(super) failure: Option<(String, TaskFailure)>,
}

impl Roster {
    pub(super) fn new(addresses: &[String]) -> Roster {
        let member = |address: &String| (address.clone(), Member { is_reachable: true, ..Member::default() });
        Roster { members: addresses.iter().map(member).collect(), finished: BTreeSet::new(), failure: None }
    }

    pub(super) fn begin_stage(&mut self) {
        (self.finished, self.failure) = Default::default();
        for member in self.members.values_mut() {
            let fault = member.fault.take().filter(|_| !member.is_reachable);
            *member = Member { is_reachable: member.is_reachable, fault, ..Member::default() };
        }
    }

    fn member(&mut self, address: &str) -> &mut Member {
        self.members.entry(address.to_owned()).or_default()
    }

    pub(super) fn note_connection(&mut self, address: &str) {
        self.member(address).is_reachable = true;
    }

    pub(super) fn note_refusal(&mut self, address: &str, fault: String) {
        let member = self.member(address);
        (member.is_reachable, member.fault) = (false, Some(fault));
    }

    /// It counts as reachable until it has been called again.
    pub(super) fn note_loss(&mut self, address: &str, fault: String) {
        let member = self.member(address);
        (member.losses, member.fault) = (member.losses + 1, Some(fault));
    }

    pub(super) fn note_failure(&mut self, address: &str, failure: TaskFailure) {
        let member = self.member(address);
        member.has_failed = true;
        member.fault = Some(match &failure {
            TaskFailure::Retry(message) | TaskFailure::Reject(message) | TaskFailure::Halt(message) => message.clone(),
            typed => typed.clone().into_error("", address).to_string(),
        });
        self.failure = Some((address.to_owned(), failure));
    }

    pub(super) fn gets_tasks(&self, address: &str) -> bool {
        self.members.get(address).is_some_and(|one| one.is_reachable && !one.has_failed && one.losses < LOSSES_MAX)
    }

    pub(super) fn has_executor(&self) -> bool {
        self.members.keys().any(|address| self.gets_tasks(address))
    }

    /// Each address with its fault.
    pub(super) fn faults(&self) -> Vec<(String, String)> {
        self.members.iter().filter_map(|(address, member)| Some((address.clone(), member.fault.clone()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_or_repeated_losses_exclude_an_executor_for_one_stage_and_an_absence_until_it_connects() {
        let mut roster = Roster::new(&["absent", "fails", "restarts"].map(str::to_owned));
        roster.note_refusal("absent", "refused".to_owned());
        roster.note_failure("fails", TaskFailure::OtherLists);
        for _ in 0..LOSSES_MAX {
            assert!(roster.has_executor());
            roster.note_loss("restarts", "lost".to_owned());
        }
        assert_eq!((roster.has_executor(), roster.faults().len()), (false, 3));

        roster.begin_stage();
        assert_eq!(["absent", "fails", "restarts"].map(|address| roster.gets_tasks(address)), [false, true, true]);
        assert_eq!(roster.faults(), [("absent".to_owned(), "refused".to_owned())]);
        roster.note_connection("absent");
        assert!(roster.gets_tasks("absent"));
    }
}
