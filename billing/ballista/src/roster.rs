//! Which executors get tasks of the running stage, and which are to blame for a failure. Pure.
//!
//! A failed task does not tell whether the executor or the task is at fault. So its executor is excluded from the rest
//! of the stage, and Ballista retries the task on another. If the stage then succeeds, the executor is sick. If no
//! executor is left, the failure is the stage's.
//!
//! A failure may take minutes, as when a bucket does not answer. So an executor that fails in stage after stage rests for
//! ever more stages, while another one can do the work.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;

use super::plan::TaskFailure;

/// An executor that is lost so often in one stage is excluded. A task may be killing it, and it may restart for ever.
pub const LOSSES_MAX: u32 = 3;

#[derive(Debug, Default, Clone)]
struct Member {
    /// It is connected, or its first call is not answered yet.
    is_reachable: bool,
    has_ever_connected: bool,
    /// The executor has connected for the first time since the last stage ended. It started late, and was not sick.
    has_joined: bool,
    /// The newest one. It stays until the stage ends.
    fault: Option<String>,
    losses: u32,
    has_failed: bool,
    /// The stages in which it has failed, since it last took part in one without a failure.
    failed_stages: u32,
    /// The stages that it still rests for, including this one.
    resting_stages: u32,
}

impl Member {
    fn is_fit(&self) -> bool {
        self.is_reachable && !self.has_failed && self.losses < LOSSES_MAX
    }
}

/// The health of each executor, and the progress of the running stage.
#[derive(Debug, Default)]
pub struct Roster {
    /// The executors, by address.
    members: BTreeMap<String, Member>,
    /// The indexes of the stage's jobs. Ballista repeats those of a lost executor, so some are reported twice.
    pub finished: BTreeSet<usize>,
    /// The newest failure of a task, with its executor.
    pub failure: Option<(String, TaskFailure)>,
}

impl Roster {
    pub fn new(addresses: &[String]) -> Roster {
        let member = |address: &String| (address.clone(), Member { is_reachable: true, ..Member::default() });
        Roster { members: addresses.iter().map(member).collect(), ..Roster::default() }
    }

    /// The roster of a scheduler that takes over, and calls every executor again.
    pub fn for_next_scheduler(&self) -> Roster {
        let mut members = self.members.clone();
        members.values_mut().for_each(|member| member.is_reachable = true);
        Roster { members, ..Roster::default() }
    }

    pub fn begin_stage(&mut self) {
        (self.finished, self.failure) = Default::default();
        for member in self.members.values_mut() {
            let (failed_stages, resting_stages) = match (member.has_failed, member.resting_stages) {
                (true, _) => (member.failed_stages + 1, 2_u32.saturating_pow(member.failed_stages + 1) - 2),
                (false, 0) => (0, 0),
                (false, resting) => (member.failed_stages, resting - 1),
            };
            let fault = member.fault.take().filter(|_| !member.is_reachable || resting_stages > 0);
            *member = Member { fault, losses: 0, has_failed: false, failed_stages, resting_stages, ..*member };
        }
    }

    fn member(&mut self, address: &str) -> &mut Member {
        self.members.entry(address.to_owned()).or_default()
    }

    pub fn note_connection(&mut self, address: &str) {
        let member = self.member(address);
        member.is_reachable = true;
        if !member.has_ever_connected {
            (member.has_ever_connected, member.has_joined, member.fault) = (true, true, None);
        }
    }

    /// The executors that have connected for the first time since the last call.
    pub fn take_joined(&mut self) -> Vec<String> {
        let joined =
            |(address, member): (&String, &mut Member)| std::mem::take(&mut member.has_joined).then(|| address.clone());
        self.members.iter_mut().filter_map(joined).collect()
    }

    pub fn note_refusal(&mut self, address: &str, fault: String) {
        let member = self.member(address);
        (member.is_reachable, member.fault) = (false, Some(fault));
    }

    /// It counts as reachable until it has been called again.
    pub fn note_loss(&mut self, address: &str, fault: String) {
        let member = self.member(address);
        (member.losses, member.fault) = (member.losses + 1, Some(fault));
    }

    pub fn note_failure(&mut self, address: &str, failure: TaskFailure) {
        let member = self.member(address);
        member.has_failed = true;
        member.fault = Some(match &failure {
            TaskFailure::Other(message, _) => message.clone(),
            typed => typed.clone().into_error("", address).to_string(),
        });
        self.failure = Some((address.to_owned(), failure));
    }

    /// Counts the stage's failures against no executor. If a task has failed everywhere, they may all be healthy.
    pub fn forgive_failures(&mut self) {
        self.members.values_mut().for_each(|member| member.has_failed = false);
    }

    pub fn gets_tasks(&self, address: &str) -> bool {
        let is_awake = |member: &Member| member.is_fit() && member.resting_stages == 0;
        let is_needed = |member: &Member| member.is_fit() && !self.members.values().any(is_awake);
        self.members.get(address).is_some_and(|member| is_awake(member) || is_needed(member))
    }

    pub fn has_executor(&self) -> bool {
        self.members.keys().any(|address| self.gets_tasks(address))
    }

    /// Why no executor has finished a stage. `None`: the coordinator runs the rest, because only it has the right lists.
    pub fn error_of(&self, stage: &str, given_up: Option<String>) -> Option<ArchiveError> {
        match (&self.failure, given_up) {
            (Some((_, TaskFailure::OtherLists)), _) => None,
            (Some((address, failure)), _) => Some(failure.clone().into_error(stage, address)),
            (None, Some(reason)) => Some(ArchiveError::Scheduler(reason.into())),
            (None, None) => {
                let reasons =
                    Vec::from_iter(self.faults().iter().map(|(address, fault)| format!("{address}: {fault}")));
                Some(ArchiveError::NoExecutor(reasons.join("; ")))
            }
        }
    }

    /// Each address with its fault.
    pub fn faults(&self) -> Vec<(String, String)> {
        self.members.iter().filter_map(|(address, member)| Some((address.clone(), member.fault.clone()?))).collect()
    }
}
