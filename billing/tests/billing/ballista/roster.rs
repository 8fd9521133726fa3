//! Which executors get tasks of the running stage, and which are to blame for a failure.

use clicktally_ballista::TaskFailure;
use clicktally_ballista::roster::{LOSSES_MAX, Roster};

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

#[test]
fn an_executor_that_only_starts_late_is_not_sick_but_one_that_was_lost_is() {
    let mut roster = Roster::new(&["late".to_owned()]);
    for (faults, joined) in [(0, 1), (1, 0)] {
        roster.note_refusal("late", "refused".to_owned());
        roster.note_connection("late");
        assert_eq!((roster.faults().len(), roster.take_joined().len()), (faults, joined));
    }
}

#[test]
fn a_sick_executor_stays_sick_and_resting_under_the_next_scheduler() {
    let mut roster = Roster::new(&["fails", "healthy"].map(str::to_owned));
    for joined in [2, 0] {
        roster.begin_stage();
        ["fails", "healthy"].into_iter().for_each(|address| roster.note_connection(address));
        roster.note_failure("fails", TaskFailure::OtherLists);
        assert_eq!(roster.take_joined().len(), joined);
        roster = roster.for_next_scheduler();
    }
    roster.begin_stage();
    roster.note_connection("fails");
    assert_eq!((roster.gets_tasks("fails"), roster.faults().len()), (false, 1));
}

#[test]
fn tasks_that_fail_everywhere_in_stage_after_stage_make_no_executor_sick() {
    let addresses = ["one", "other"].map(str::to_owned);
    let mut roster = Roster::new(&addresses);
    for _ in 0..3 {
        addresses.iter().for_each(|address| roster.note_failure(address, TaskFailure::WorkLost("names".to_owned())));
        roster.forgive_failures();
        roster.begin_stage();
        assert_eq!(roster.faults(), []);
    }
}

#[test]
fn an_executor_that_keeps_failing_is_tried_ever_less_often_unless_it_is_the_last() {
    let mut roster = Roster::new(&["fails", "healthy"].map(str::to_owned));
    let is_tried = |_: &u32| {
        roster.begin_stage();
        let is_tried = roster.gets_tasks("fails");
        if is_tried {
            roster.note_failure("fails", TaskFailure::OtherLists);
        }
        is_tried
    };
    assert_eq!(Vec::from_iter((1..=25).filter(is_tried)), [1, 2, 5, 12]);
    roster.note_refusal("healthy", "refused".to_owned());
    assert!(roster.gets_tasks("fails"));
}
