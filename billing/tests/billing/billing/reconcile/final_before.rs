//! Which windows the stream will not report any more.

use clicktally_billing::reconcile::{Cause, ComparedCampaign, FinalBefore, OneSided};
use clicktally_database::billing::DifferingWindow;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

#[test]
fn a_group_that_is_ahead_closes_no_window_of_another() {
    let partitioner = Partitioner::new(2);
    let of_group = |group| (1..).find(|campaign| partitioner.group(*campaign) == GroupId(group)).unwrap();
    let (ahead, behind) = (of_group(0), of_group(1));
    let final_before = FinalBefore::new(partitioner, &[(ahead, Minute(30)), (behind, Minute(10))]);
    // A click that the stream lacks is pending until its window is final.
    let is_final = |campaign: CampaignId, minute| {
        let window = DifferingWindow {
            minute,
            campaign_id: campaign.cast_signed(),
            batch_clicks: 1,
            ..DifferingWindow::default()
        };
        !ComparedCampaign::default()
            .add_window(&window, OneSided::default(), &final_before)
            .contains_key(&Cause::StreamPending)
    };
    assert!(is_final(ahead, Minute(20)) && !is_final(behind, Minute(20)));
    assert!(is_final(behind, Minute(9)) && !is_final(behind, Minute(10)));
}
