use clicktally_simulation::nodes::operator::{Chore, Chores};

#[test]
fn a_chore_that_is_done_leads_to_the_next_and_one_that_was_replaced_to_nothing() {
    let mut chores = Chores::default();
    chores.set(1, Chore::Leave);
    for chore in [Chore::Leave, Chore::StartAnew, Chore::Return] {
        assert_eq!(chores.of(1), Some(chore));
        assert!(chores.done(1, chore));
    }
    chores.set(2, Chore::Drain);
    chores.set(2, Chore::Leave);
    assert!(!chores.done(2, Chore::Drain));
    assert_eq!(chores.all(), [(2, Chore::Leave)]);
}
