//! The ordinary traffic of a day.

use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;

use super::installation::Journey;
use super::model::Click;
use super::model::Clicker::{Bot, Crawler, Person};
use super::reports;
use super::senders::{clicks, follow, make_tracker, post};

/// One more than `[fraud] campaign_clicks_per_minute` allows, and too slow for a burst. The rules go by event time, so
/// the speed of the machine does not matter.
fn clicks_of_a_bot() -> Vec<Click> {
    let times = (SystemClock.now_ms()..).step_by(125).map(format_time);
    let timed = clicks(Bot, 200..221, "spring", "hat").into_iter().zip(times);
    timed.map(|(click, time)| Click { user: 200, time, ..click }).collect()
}

/// Sends 135 clicks, of which a fifth is fraud.
pub(super) async fn people_and_bots_click(journey: &mut Journey) {
    let mut posted = [
        clicks(Person, 0..35, "spring", "hat"),
        clicks(Person, 20..45, "autumn", "coat"),
        clicks(Person, 0..28, "autumn", "boots"),
        clicks(Crawler, 100..104, "autumn", "coat"),
        clicks_of_a_bot(),
    ]
    .concat();
    for click in &mut posted {
        click.country = Some(if click.user.is_multiple_of(3) { "DE" } else { "US" });
    }
    post(journey, &posted).await;

    let tracker = make_tracker(journey, "shoes").await;
    let followed = [clicks(Person, 0..20, "spring", "shoes"), clicks(Crawler, 100..102, "spring", "shoes")].concat();
    follow(journey, &tracker, &followed).await;
    // Some people click twice, and reach another node.
    follow(journey, &tracker, &followed[1..6]).await;
    reports::until_as_modelled(journey).await;
}
