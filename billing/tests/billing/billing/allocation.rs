//! Which rows of a campaign are not billed what they have spent (docs/decisions/089-billed-amounts.md).

use clicktally_billing::recalculation::allocate;
use clicktally_database::reports::CampaignBill;
use clicktally_database::reports::files::AdRow;
use clicktally_proto::event_time::Minute;
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #[test]
    fn rows_sum_to_the_bill_wherever_tasks_divide_the_day(
        spends in vec(0..20_i64, 1..12),
        [billed_micros, given_away_micros, early_micros] in [0..150_i64, 0..50_i64, 0..60_i64],
        border in 0..12_usize,
    ) {
        let renewals = vec![(Minute(4), early_micros.min(billed_micros))];
        let bill = CampaignBill { billed_micros, given_away_micros, renewals, ..CampaignBill::default() };
        let minutes = Vec::from_iter((0..).map(Minute).zip(spends));
        let row = |&(begins, spend_micros): &_| AdRow { begins, spend_micros, clicks: 1, ..AdRow::default() };
        let mut whole = Vec::from_iter(minutes.iter().map(row));
        let mut divided = whole.clone();
        allocate(&bill, &mut whole, &[]);
        prop_assert_eq!(whole.iter().map(|row| row.spend_micros - row.unbilled_micros).sum::<i64>(), billed_micros);
        prop_assert_eq!(whole.iter().map(|row| row.given_away_micros).sum::<i64>(), given_away_micros);

        let border = border.min(minutes.len());
        allocate(&bill, &mut divided[..border], &minutes[border..]);
        allocate(&bill, &mut divided[border..], &minutes[..border]);
        prop_assert_eq!(divided, whole);
    }
}
