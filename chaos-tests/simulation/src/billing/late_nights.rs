//! Final days get a few late clicks, night after night. Whether a day waits is the product's decision.

use clicktally_billing::Day;
use clicktally_billing::deferral::{Deferral, Turn};
use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_database::billing::deferral::ChangeSinceRun;
use clicktally_proto::event_time::DAY_MS;

use super::stream::Click;
use super::world::World;
use crate::random;

const NIGHTS: u64 = 10;
const WAIT_MS_MAX: u64 = 7 * DAY_MS;

impl World {
    /// All days are final. The last night comes before an invoice, so it leaves no click waiting.
    pub(super) fn late_nights_pass(&mut self, draws: &mut random::Stream) -> Result<(), Violation> {
        for night in 1..=NIGHTS {
            self.now_ms += DAY_MS;
            self.stream.enact(self.now_ms);
            if draws.permille(300) {
                self.a_late_click_arrives(draws);
            }
            let demanded_through = self.plan.days.last().copied().filter(|_| night == NIGHTS);
            for day in self.plan.days.clone() {
                self.bill_if_due(day, Deferral::new(90, None, demanded_through), night == NIGHTS)?;
            }
        }
        Ok(())
    }

    fn a_late_click_arrives(&mut self, draws: &mut random::Stream) {
        let Some((day, campaign)) = draws.pick(&self.plan.days).zip(draws.pick(&self.plan.campaigns)) else { return };
        let offset = self.stream.log.len() as u64;
        self.stream.arrive(Click {
            offset,
            id: offset + 1,
            campaign_id: campaign.campaign_id,
            ad_id: 1,
            event_time_ms: day.start_ms() + draws.below(DAY_MS / 2),
            arrival_ms: self.now_ms,
            is_valid: true,
            signed_micros: None,
        });
        self.stream.count();
    }

    fn bill_if_due(&mut self, day: Day, deferral: Deferral, is_demanded: bool) -> Result<(), Violation> {
        let Some((run, results)) = self.tables.newest_run(day).zip(self.tables.results.get(&day)) else {
            return Ok(());
        };
        let unread = self.stream.log[results.seen.records..].iter();
        let late = Vec::from_iter(unread.filter(|click| Day::of(click.event_time_ms) == Some(day)));
        let Some(waited_ms) = late.first().map(|click| self.now_ms - click.arrival_ms) else { return Ok(()) };
        let change = ChangeSinceRun {
            computed_at_ms: run.computed_at_ms,
            counted_clicks: 0,
            late_records: late.len() as u64,
            has_other_changes: false,
        };
        let is_right = match deferral.turn(day, change, self.now_ms) {
            Turn::Later => !is_demanded && waited_ms < WAIT_MS_MAX,
            Turn::Now | Turn::WeekEnded => {
                self.run_day(day)?;
                self.reconcile_day(day)?;
                self.finalise_day(day, false)?
            }
        };
        if !is_right {
            let detail = format!("a late click of {day} is not billed after {waited_ms} ms");
            return Err(Violation { invariant: Invariant::Liveness, detail });
        }
        self.check_books()
    }
}
