use clicktally_simulation::core::agenda::Agenda;

#[test]
fn events_come_by_time_and_then_as_they_were_put_in() {
    let mut agenda = Agenda::default();
    for (delay, name) in [(20, 'c'), (10, 'a'), (10, 'b'), (99, 'd')] {
        agenda.after(delay, name);
    }
    let order: Vec<char> = std::iter::from_fn(|| agenda.next(50)).collect();
    assert_eq!(order, ['a', 'b', 'c']);
    assert_eq!((agenda.now_ms(), agenda.next(99)), (50, Some('d')));
}
