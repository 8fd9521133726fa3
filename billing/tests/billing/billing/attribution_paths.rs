//! Which touches are on a path.

use clicktally_archive_file::LoggedConversion;
use clicktally_archive_file::touches::Touch;
use clicktally_billing::attribution::paths::{EARLY_MS_MAX, Link, LinkedTouches, Windows, converted};
use clicktally_proto::event_time::DAY_MS;

fn touch(click_id: u64) -> Touch {
    Touch { advertiser_id: 1, user_key: 2, event_time_ms: DAY_MS + click_id, click_id, campaign_id: 3, ad_id: 4 }
}

#[test]
fn a_conversion_may_be_a_little_earlier_than_the_click_that_it_names() {
    let times = [DAY_MS + 9, DAY_MS - EARLY_MS_MAX, DAY_MS - EARLY_MS_MAX - 1, 32 * DAY_MS];
    let found = times.map(|conversion_ms| Windows::default().time_after(&touch(0), conversion_ms));
    assert_eq!(found, [Some(DAY_MS + 9), Some(DAY_MS), None, None]);
}

#[test]
fn the_id_of_a_crowd_links_only_the_named_click() {
    let path_length = |clicks: u64, named: Option<Touch>| {
        let conversion = LoggedConversion {
            advertiser_id: 1,
            event_id: "order",
            event_time_ms: 2 * DAY_MS,
            user_key: Some(2),
            click_id: None,
            value: None,
            goal: "",
        };
        let mut touches = LinkedTouches::default();
        for touch in (0..clicks).map(touch) {
            [false, true].into_iter().for_each(|is_named| touches.add(Link::to(&touch, is_named), touch));
        }
        touches.finish();
        let mut conversion = converted(&conversion, named.as_ref());
        while !conversion.links.is_empty() {
            touches.follow_link(&mut conversion, &Windows::default());
        }
        conversion.touches.len()
    };
    let named = Some(touch(0));
    assert_eq!([path_length(20, named), path_length(21, None), path_length(2_000, named)], [20, 0, 1]);
}
