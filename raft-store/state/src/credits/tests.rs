use clicktally_proto::identity::shard_key::ShardId;
use proptest::prelude::*;

use super::*;
use crate::check::assert_breaks;

const PRICE: Charge = Charge { micros: 10, is_of_day: true };

fn verdict(click: u64, is_valid: bool, tier: VerdictTier, decided_at_ms: u64) -> JudgedClick {
    let (minute, shard) = (Minute(5), ShardId(0));
    JudgedClick { click_id: ClickId(click), campaign_id: 7, minute, shard, offset: 0, is_valid, tier, decided_at_ms }
}

fn judge(credits: &mut Credits, click: &JudgedClick, charge: Charge, judged_max: u64) -> Option<Change> {
    credits.judge(click, charge, judged_max).inspect(|change| credits.note(click.campaign_id, *change))
}

proptest! {
    /// Whatever verdicts come in whatever order, a campaign has got back the price of exactly those clicks whose
    /// verdict in force calls them invalid.
    #[test]
    fn each_invalid_click_is_given_back_once(
        verdicts in proptest::collection::vec((1_u64..6, any::<bool>(), any::<bool>(), 0_u64..4), 0..60)
    ) {
        let mut credits = Credits::default();
        let mut in_force: BTreeMap<u64, ((VerdictTier, u64), bool)> = BTreeMap::new();
        let mut spent_micros = 50;
        for (click, is_valid, is_review, decided_at_ms) in verdicts {
            let tier = if is_review { VerdictTier::Review } else { VerdictTier::Scoring };
            match judge(&mut credits, &verdict(click, is_valid, tier, decided_at_ms), PRICE, JUDGED_CLICKS_MAX) {
                Some(Change::GiveBack(charge)) => spent_micros -= charge.micros,
                Some(Change::ChargeAgain(charge)) => spent_micros += charge.micros,
                None => {}
            }
            let is_first_score = !in_force.contains_key(&click) && is_valid && !is_review;
            let rank = (tier, decided_at_ms);
            if !is_first_score && in_force.get(&click).is_none_or(|(known, _)| *known <= rank) {
                in_force.insert(click, (rank, is_valid));
            }
            let invalid = in_force.values().filter(|(_, is_valid)| !is_valid).count();
            let given_back = credits.given_back(7);
            prop_assert_eq!(given_back.clicks, invalid as u64);
            prop_assert_eq!((given_back.micros, spent_micros), (10 * invalid as i64, 50 - 10 * invalid as i64));
            credits.check().unwrap();
        }
    }
}

#[test]
fn a_click_that_is_valid_again_costs_what_it_had_cost() {
    let mut credits = Credits::default();
    let review = |is_valid, at_ms| verdict(1, is_valid, VerdictTier::Review, at_ms);
    assert_eq!(judge(&mut credits, &review(false, 1), PRICE, JUDGED_CLICKS_MAX), Some(Change::GiveBack(PRICE)));
    let dearer = Charge { micros: 99, ..PRICE };
    assert_eq!(judge(&mut credits, &review(false, 2), dearer, JUDGED_CLICKS_MAX), None);
    assert_eq!(judge(&mut credits, &review(true, 3), dearer, JUDGED_CLICKS_MAX), Some(Change::ChargeAgain(PRICE)));
    assert_eq!(credits.given_back(7), GivenBack::default());
}

#[test]
fn nothing_is_given_back_while_too_many_clicks_are_remembered() {
    let mut credits = Credits::default();
    credits.book.judged = JUDGED_CLICKS_MAX;
    assert_eq!(judge(&mut credits, &verdict(1, false, VerdictTier::Review, 1), PRICE, JUDGED_CLICKS_MAX), None);
    assert_eq!((credits.refused(), credits.given_back(7)), (1, GivenBack::default()));
}

#[test]
fn old_clicks_are_forgotten_in_steps_that_reach_all() {
    let mut credits = Credits::default();
    for click in 1..=1_000 {
        let minute = Minute(if click % 2 == 0 { 5 } else { 6 });
        let click = JudgedClick { minute, ..verdict(click << 20, false, VerdictTier::Review, 1) };
        judge(&mut credits, &click, PRICE, JUDGED_CLICKS_MAX);
    }
    (0..SHELVES / SHELVES_PER_APPLY).for_each(|index| credits.forget_before(Minute(6), index));
    assert_eq!(credits.all_judged().count(), 500);
    credits.check().unwrap();
    assert_eq!(credits.given_back(7).clicks, 1_000, "what was given back stays so");
}

#[test]
fn a_topic_that_is_made_again_begins_at_its_first_offset() {
    let mut credits = Credits::default();
    let topic = |number| Some(LogId([number; 16]));
    credits.set_read(topic(1), 2, 40);
    assert_eq!(
        [(1, 2), (1, 3), (2, 2)].map(|(number, partition)| credits.read_to(topic(number), partition)),
        [40, 0, 0]
    );
    credits.set_read(topic(2), 3, 5);
    assert_eq!([2, 3].map(|partition| credits.read_to(topic(2), partition)), [0, 5]);
}

#[test]
fn each_rule_is_broken_once() {
    let broken = |change: fn(&mut Credits)| {
        let mut credits = Credits::default();
        judge(&mut credits, &verdict(1, false, VerdictTier::Review, 1), PRICE, JUDGED_CLICKS_MAX);
        change(&mut credits);
        credits.check()
    };
    broken(|_| {}).unwrap();
    assert_breaks(broken(|credits| credits.book.judged = 2), "the number of judged clicks is that of a recount");
    assert_breaks(
        broken(|credits| credits.given_back.get_mut(&7).unwrap().micros = -1),
        "no more is charged again than was given back",
    );
}

#[test]
fn twice_the_older_bound_is_credited_and_found_again() {
    let mut credits = Credits::default();
    let judged_max = crate::limits::judged_clicks_max(clicktally_proto::command::STATE_BYTES_MAX_DEFAULT);
    assert_eq!(judged_max, 16_777_216);
    credits.make_room(Minute(0), judged_max, 0);
    for click in 1..=2 * JUDGED_CLICKS_MAX {
        judge(&mut credits, &verdict(click, false, VerdictTier::Scoring, 1), PRICE, judged_max);
    }
    assert_eq!((credits.given_back(7).clicks, credits.refused()), (2 * JUDGED_CLICKS_MAX, 0));
    assert_eq!(judge(&mut credits, &verdict(77, false, VerdictTier::Nightly, 2), PRICE, judged_max), None);
    credits.check().unwrap();
}

#[test]
fn a_person_overrules_a_later_nightly_verdict_and_that_a_later_score() {
    let mut credits = Credits::default();
    let mut judge = |is_valid, tier, at_ms| credits.judge(&verdict(1, is_valid, tier, at_ms), PRICE, 10);
    assert_eq!(judge(false, VerdictTier::Nightly, 5), Some(Change::GiveBack(PRICE)));
    assert_eq!(judge(true, VerdictTier::Scoring, 6), None);
    assert_eq!(judge(true, VerdictTier::Review, 1), Some(Change::ChargeAgain(PRICE)));
    assert_eq!(judge(false, VerdictTier::Nightly, 9), None);
}
