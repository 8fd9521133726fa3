//! Figures by publisher, in bounded memory.

use clicktally_database::reports::publishers::{Figures, OTHER, Ranking};
use clicktally_proto::money::Micros;
use proptest::prelude::*;

fn spent(billed_micros: Micros) -> Figures {
    Figures { billed_micros, clicks: 1, ..Figures::default() }
}

#[test]
fn invented_publishers_take_bounded_room_and_nothing_from_the_real_ones() {
    let mut ranking = Ranking::default();
    ranking.add("", spent(1), 10);
    for number in 0..10_000 {
        ranking.add("news", spent(7), 10);
        ranking.add(&format!("invented-{number}"), spent(7), 10);
        assert!(ranking.rows().count() <= 20);
    }
    ranking.cut(2);
    let rows = Vec::from_iter(ranking.rows().map(|(publisher, figures)| (publisher, figures.billed_micros)));
    assert_eq!(rows, [("", 1), (OTHER, 70_000), ("news", 70_000)]);
}

proptest! {
    #[test]
    fn shares_sum_to_the_bill_and_an_uncapped_bill_changes_none(
        amounts in proptest::collection::vec(prop_oneof![0..1_000_i64, 0..i64::MAX], 0..8),
        billed_micros in prop_oneof![0..1_000_i64, 0..i64::MAX],
    ) {
        let mut ranking = Ranking::default();
        amounts.iter().enumerate().for_each(|(name, micros)| ranking.add(&name.to_string(), spent(*micros), 10));
        let (before, mut uncapped) = (ranking.clone(), ranking.clone());
        ranking.allocate(billed_micros);
        prop_assert!(ranking.rows().all(|(_, figures)| figures.billed_micros >= 0));
        prop_assert_eq!(ranking.rows().map(|(_, figures)| figures.billed_micros).sum::<i64>(), billed_micros);
        if let Some(all) = amounts.into_iter().try_fold(0, i64::checked_add) {
            uncapped.allocate(all);
            prop_assert_eq!(uncapped, before);
        }
    }
}
