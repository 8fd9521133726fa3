use clicktally_chaos_report::fault_kind::FaultKind;
use clicktally_chaos_report::game_day::{Fact, GameDay, PlannedFault, Task};
use proptest::prelude::*;

fn plan() -> Vec<PlannedFault> {
    let fault = |kind, target: &str| PlannedFault { kind, target: target.to_owned() };
    vec![fault(FaultKind::Kill, "node 2"), fault(FaultKind::PostgresDown, "PostgreSQL")]
}

fn line(text: &str) -> Fact {
    Fact::Line(text.to_owned())
}

#[test]
fn a_fault_is_explained_before_it_is_injected_and_compared_after_the_question() {
    let (mut day, first) = GameDay::begin(plan());
    assert_eq!(first.task, Task::Ask);
    assert!(
        first.text.contains(FaultKind::Kill.expected_symptom()) && first.text.contains("docs/runbooks/node-down.md")
    );
    assert_eq!(day.next(line("")).unwrap().task, Task::Inject(0));
    let question = day.next(Fact::Injected).unwrap();
    assert!(question.task == Task::Ask && question.text.contains(FaultKind::Kill.question()));
    assert_eq!(day.next(line("node 1 has them")).unwrap().task, Task::Undo(0));
    let second = day.next(Fact::Recovered { after_ms: 1_800 }).unwrap();
    assert!(
        second.text.starts_with("The cluster recovered after 1.8 s.\n\nFault 2 of 2: postgres-down"),
        "{}",
        second.text
    );
    assert!(day.notes().contains("* Seen: node 1 has them\n"));
}

#[test]
fn a_fault_can_be_left_out_and_the_day_can_end_early() {
    let (mut day, _) = GameDay::begin(plan());
    assert!(day.next(line(" s ")).unwrap().text.contains("Fault 2 of 2"));
    let end = day.next(line("q")).unwrap();
    assert_eq!(
        (end.task, end.text.as_str()),
        (Task::End, "You have ended the game day. The game day is over: 0 of 2 faults.")
    );
    assert_eq!(day.next(line("")), None);
}

#[test]
fn what_cannot_be_injected_is_said_and_not_undone() {
    let (mut day, _) = GameDay::begin(plan());
    day.next(line("")).unwrap();
    let next = day.next(Fact::CannotInject("no node 2".to_owned())).unwrap();
    assert!(next.task == Task::Ask && next.text.starts_with("It cannot be injected: no node 2\n\nFault 2 of 2"));
    assert_eq!(GameDay::begin(Vec::new()).1.task, Task::End);
}

fn fact() -> impl Strategy<Value = Fact> {
    prop_oneof![
        Just(line("")),
        Just(line("q")),
        Just(line("s")),
        Just(Fact::Injected),
        Just(Fact::CannotInject("a reason".to_owned())),
        Just(Fact::Recovered { after_ms: 1 }),
        Just(Fact::NotRecovered("a part is halted".to_owned())),
    ]
}

proptest! {
    /// Whatever the caller reports, a fault that is in force is undone before the next task, and before the end.
    #[test]
    fn every_fault_is_undone(facts in prop::collection::vec(fact(), 0..60)) {
        let (mut day, _) = GameDay::begin(plan());
        let mut in_force = None;
        let mut asked = Task::Ask;
        for fact in facts {
            let was_injected = fact == Fact::Injected;
            let Some(step) = day.next(fact) else { continue };
            if let (Task::Inject(fault), true) = (asked, was_injected) {
                in_force = Some(fault);
            }
            match step.task {
                Task::Undo(fault) => prop_assert_eq!(in_force.take(), Some(fault)),
                Task::Inject(_) | Task::End => prop_assert_eq!(in_force, None),
                Task::Ask => {}
            }
            asked = step.task;
        }
    }
}
