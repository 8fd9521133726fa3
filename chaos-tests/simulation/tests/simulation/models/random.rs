use clicktally_simulation::random::{Seed, Stream};

#[test]
fn a_draw_for_one_purpose_shifts_no_other() {
    let draw = |stream: &mut Stream| (0..8).map(|_| stream.below(1_000_000)).collect::<Vec<_>>();
    let alone = draw(&mut Seed(7).stream("traffic"));
    let (mut traffic, mut faults) = (Seed(7).stream("traffic"), Seed(7).stream("faults"));
    let beside = draw(&mut faults);
    assert_eq!(draw(&mut traffic), alone);
    assert_ne!(alone, beside);
    assert_ne!(alone, draw(&mut Seed(8).stream("traffic")));
}

#[test]
fn the_first_rank_is_the_likeliest_and_all_are_drawn() {
    let mut stream = Seed(1).stream("ads");
    let mut drawn = [0_u32; 10];
    for _ in 0..10_000 {
        drawn[usize::try_from(stream.zipf(10)).unwrap()] += 1;
    }
    assert!(drawn[0] > 2_500 && drawn.iter().all(|&times| times > 10), "{drawn:?}");
}
