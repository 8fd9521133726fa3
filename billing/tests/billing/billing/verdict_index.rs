//! Verdicts that SQL looks up click by click.

use clicktally_archive_file::{IdentityPart, RankedVerdict, Verdicts};
use clicktally_billing::engines::{VerdictIndex, VerdictPages};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

#[test]
fn pages_answer_as_the_table_that_they_were_made_of() {
    // Foreign ids with the salt 0. Three verdicts on each, so that an id would straddle the end of a page.
    let id = |number: u64| (1 << 63) | (number << 4);
    let mut verdicts = Verdicts::default();
    for number in (2..400).step_by(2) {
        for (campaign_id, traffic) in (1..).zip(TrafficClass::ALL) {
            let (traffic, tier) = (traffic.into(), VerdictTier::Scoring.into());
            let verdict = Verdict { click_id: id(number), campaign_id, traffic, tier, ..Verdict::default() };
            verdicts.note(RankedVerdict::of(&verdict, number + campaign_id));
        }
    }
    let mut pages = VerdictPages::default();
    pages.add((0, IdentityPart::default()), verdicts.clone()).unwrap();
    assert!(RankedVerdict::pages(&verdicts.clone().into_sorted()).all(|page| page.len() * 5 < verdicts.len()));
    let pages = VerdictIndex::OnDisk(pages);
    for (id, campaign_id) in (0..402).flat_map(|number| (1..=4).map(move |campaign| (id(number), campaign))) {
        assert_eq!(pages.of(id, campaign_id, ShardId(0)).unwrap(), verdicts.of(id, campaign_id, ShardId(0)));
    }
}
