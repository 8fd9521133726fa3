//! A second region, whose clicks wait while its mirror is cut.

use clicktally_billing::Day;
use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_database::billing::DeliveringRegion;

use super::stream::Click;
use super::world::World;

impl World {
    /// The region accepts clicks, its mirror stops or resumes, and PostgreSQL hears of it a little later.
    pub(super) fn the_second_region_works(&mut self) {
        let Some(draws) = &mut self.draws.region else { return };
        if draws.permille(100) {
            self.region.is_cut = !self.region.is_cut;
            self.report.fault("MirrorCutOrResumed");
        }
        if let Some(campaign) = draws.pick(&self.plan.campaigns)
            && draws.permille(300)
        {
            self.region.waiting.push((campaign.campaign_id, self.now_ms));
        }
        let is_exported = draws.permille(800);
        if !self.region.is_cut {
            self.the_mirror_delivers(is_exported);
        }
    }

    pub(super) fn the_mirror_delivers(&mut self, is_exported: bool) {
        if self.draws.region.is_none() {
            return;
        }
        let arrival_ms = self.now_ms;
        for (campaign_id, event_time_ms) in std::mem::take(&mut self.region.waiting) {
            let offset = self.stream.log.len() as u64;
            let (id, ad_id, is_valid, signed_micros) = (offset + 1, 1, true, None);
            self.region.newest_offsets.extend(Day::of(event_time_ms).map(|day| (day, self.stream.log.len())));
            self.stream.arrive(Click {
                offset,
                id,
                campaign_id,
                ad_id,
                event_time_ms,
                arrival_ms,
                is_valid,
                signed_micros,
            });
            self.stream.count();
        }
        if is_exported {
            let name = "second".to_owned();
            self.tables.regions = vec![DeliveringRegion { name, complete_to_ms: arrival_ms, ..Default::default() }];
        }
    }

    /// The day has become final for the first time, and without an override.
    pub(super) fn check_second_region(&self, day: Day) -> Result<(), Violation> {
        let records_read = self.tables.results.get(&day).map_or(0, |results| results.seen.records);
        let is_unread = self.region.newest_offsets.get(&day).is_some_and(|offset| *offset >= records_read);
        if is_unread || self.region.waiting.iter().any(|(_, accepted_ms)| Day::of(*accepted_ms) == Some(day)) {
            let detail = format!("{day} became final although its run lacks clicks of the second region");
            return Err(Violation { invariant: Invariant::FinalWhenReady, detail });
        }
        Ok(())
    }
}
