//! A story: what happens in which order, and how it is brought to its end.

use std::collections::BTreeMap;

use clicktally_billing::Day;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::verdict::Verdict;
use clicktally_stream::sink::terms_news::Offered;

use super::plan::Plan;
use super::stream::Stream;
use super::tables::{Seen, Tables};
use super::watch::Watch;
use crate::auction::Auction;
use crate::edition::{Edition, Story};
use crate::random;
use crate::report::{Breach, Finding, SeedReport};
use crate::trace::Trace;
use clicktally_chaos::checks::{Invariant, Violation};

const HOUR_MS: u64 = 3_600_000;

/// Draws for each purpose.
pub(super) struct Draws {
    pub(super) steps: random::Stream,
    pub(super) time: random::Stream,
    pub(super) traffic: random::Stream,
    pub(super) terms: random::Stream,
    pub(super) plans: random::Stream,
    pub(super) days: random::Stream,
    pub(super) operator: random::Stream,
    pub(super) faults: random::Stream,
    pub(super) invoices: random::Stream,
    /// `None`: there are no adjustments and no deposits.
    pub(super) accounts: Option<random::Stream>,
    pub(super) verdicts: random::Stream,
    /// `None`: verdicts name only a click id, and are neither nightly nor observed.
    pub(super) fraud: Option<random::Stream>,
    /// `None`: each click has an id of its own.
    pub(super) collisions: Option<random::Stream>,
    pub(super) auction: Auction,
    /// `None`: there is one region.
    pub(super) region: Option<random::Stream>,
}

#[derive(Default)]
pub(super) struct SecondRegion {
    pub(super) is_cut: bool,
    /// Clicks that it has accepted and not delivered, with their times.
    pub(super) waiting: Vec<(CampaignId, UnixMillis)>,
    /// The offset of its last delivered click of each day.
    pub(super) newest_offsets: BTreeMap<Day, usize>,
}

pub(super) struct World {
    story: Story,
    pub(super) plan: Plan,
    pub(super) draws: Draws,
    pub(super) now_ms: UnixMillis,
    pub(super) stream: Stream,
    pub(super) region: SecondRegion,
    /// In the order of the log.
    pub(super) verdicts: Vec<Verdict>,
    /// What the catalogue writer of this life has offered to PostgreSQL.
    pub(super) offered: Offered,
    pub(super) tables: Tables,
    pub(super) watch: Watch,
    /// Nothing fails any more.
    pub(super) is_healed: bool,
    pub(super) trace: Trace,
    pub(super) report: SeedReport,
}

/// One thing that happens, and how often among a hundred.
type Happening = (u64, fn(&mut World) -> Result<(), Violation>);

const HAPPENINGS: [Happening; 10] = [
    (36, World::clicks_arrive),
    (14, World::terms_change),
    (15, World::terms_are_exported),
    (10, World::a_day_is_run),
    (6, World::a_day_is_reconciled),
    (5, World::a_day_is_finalised),
    (7, World::a_night_passes),
    (2, World::a_writer_starts_anew),
    (3, World::a_group_stalls_or_resumes),
    (2, World::a_fault_strikes),
];

impl World {
    pub(super) fn new(story: Story) -> World {
        let plan = Plan::draw(story.seed);
        let stream = |purpose: &str| story.seed.stream(&format!("billing {purpose}"));
        let draws = Draws {
            steps: stream("steps"),
            time: stream("time"),
            traffic: stream("traffic"),
            terms: stream("terms"),
            plans: stream("plans"),
            days: stream("days"),
            operator: stream("operator"),
            faults: stream("faults"),
            auction: Auction::draw(story),
            invoices: stream("invoices"),
            accounts: (story.edition >= Edition::ACCOUNTS).then(|| stream("accounts")),
            verdicts: stream("verdicts"),
            fraud: (story.edition >= Edition::FRAUD).then(|| stream("fraud")),
            collisions: (story.edition >= Edition::COLLISIONS).then(|| stream("collisions")),
            region: (story.edition >= Edition::REGIONS && stream("regions").permille(500)).then(|| stream("mirror")),
        };
        let mut counting = Stream::new(plan.groups, plan.rules);
        if story.begins_with_hand_over() {
            counting.begin_hand_overs();
        }
        World {
            story,
            now_ms: plan.begins_ms(),
            stream: counting,
            region: SecondRegion::default(),
            verdicts: Vec::new(),
            plan,
            draws,
            offered: Offered::default(),
            tables: Tables::default(),
            watch: Watch::default(),
            is_healed: false,
            trace: Trace::default(),
            report: SeedReport::default(),
        }
    }

    pub(super) fn run(&mut self) -> Result<(), Violation> {
        // The first report: from here on, the state keeps terms that are replaced.
        self.terms_are_exported()?;
        self.the_mirror_delivers(true);
        for _ in 0..self.plan.steps {
            self.pass_time();
            self.the_second_region_works();
            let mut drawn = self.draws.steps.below(HAPPENINGS.iter().map(|(weight, _)| weight).sum());
            for (weight, happen) in HAPPENINGS {
                if drawn < weight {
                    happen(self)?;
                    break;
                }
                drawn -= weight;
            }
            if self.story.edition >= Edition::PLANNED_TERMS {
                self.terms_are_planned();
            }
            if self.story.edition >= Edition::DELIVERY {
                self.days_get_budgets();
            }
            if self.story.edition >= Edition::NUMBERED_INVOICES {
                self.invoices_are_issued()?;
            }
            if self.story.edition >= Edition::VERDICTS {
                self.clicks_are_judged();
            }
            self.check_books()?;
        }
        self.settle()
    }

    /// What is in the logs now.
    pub(super) fn seen(&self) -> Seen {
        Seen { records: self.stream.log.len(), verdicts: self.verdicts.len() }
    }

    /// Time passes: an instant, seconds, hours, or up to a moment at which a rule changes its mind.
    fn pass_time(&mut self) {
        let draws = &mut self.draws.time;
        let next_midnight_ms = Day::of(self.now_ms).map_or(self.now_ms, |day| day.end_ms());
        let last_midnight_ms = Day::of(self.now_ms).map_or(self.now_ms, |day| day.start_ms());
        let wobble_ms = draws.below(3);
        // The days after the last one have no story of their own.
        let is_over = self.now_ms > self.plan.ends_ms() + HOUR_MS;
        let later_ms = match draws.below(if is_over { 10 } else { 20 }) {
            0..4 => self.now_ms + draws.below(2),
            4..10 => self.now_ms + draws.between(1, 90_000),
            10..15 => self.now_ms + draws.between(60_000, HOUR_MS),
            15..18 => self.now_ms + draws.between(HOUR_MS, 4 * HOUR_MS),
            18 => next_midnight_ms + wobble_ms - 1,
            _ => last_midnight_ms + self.plan.lateness_ms() + wobble_ms - 1,
        };
        // Whatever arrived more than a moment ago has been counted.
        if later_ms > self.now_ms + 1_000 {
            self.stream.count();
        }
        self.now_ms = self.now_ms.max(later_ms);
        // A leader looks every half second.
        let looked_ago_ms = self.draws.plans.below(1_000);
        self.stream.enact(self.now_ms - looked_ago_ms);
    }

    /// Everything heals, the days end, and each is billed, reconciled and finalised.
    fn settle(&mut self) -> Result<(), Violation> {
        self.is_healed = true;
        self.heal();
        let all_over_ms = self.plan.ends_ms() + self.plan.lateness_ms() + self.plan.rules.max_ahead_ms;
        self.now_ms = self.now_ms.max(all_over_ms) + 1;
        self.stream.resume_all();
        self.stream.enact(self.now_ms);
        self.the_mirror_delivers(true);
        self.terms_are_exported()?;
        let mut days = self.plan.days.clone();
        for day in days.clone() {
            // An operator forgets to reconcile.
            if self.draws.operator.permille(500) && self.run_day(day)? {
                self.finalise_day(day, false)?;
            }
        }
        while !days.is_empty() {
            let next = self.draws.operator.below(days.len() as u64);
            let day = days.swap_remove(usize::try_from(next).unwrap_or(0));
            let is_billed = self.run_day(day)?;
            self.reconcile_day(day)?;
            let is_final = self.finalise_day(day, false)?;
            self.check_books()?;
            if !is_billed || !is_final {
                let detail = format!("{day} is over, and cannot be billed and finalised");
                return Err(Violation { invariant: Invariant::Liveness, detail });
            }
        }
        if self.story.edition >= Edition::DEFERRAL {
            self.late_nights_pass(&mut self.story.seed.stream("billing late nights"))?;
        }
        if self.story.edition >= Edition::NUMBERED_INVOICES {
            self.everything_is_issued()?;
        }
        for day in self.plan.days.clone() {
            self.run_day(day)?;
            self.check_books()?;
        }
        Ok(())
    }

    pub(super) fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.line(self.now_ms - self.plan.begins_ms(), what);
    }

    pub(super) fn into_report(self, breach: Option<Breach>) -> SeedReport {
        SeedReport {
            seed: self.story.seed.0,
            edition: self.story.edition,
            trace_hash: self.trace.hash(),
            trace_lines: self.trace.lines(),
            simulated_ms: self.now_ms - self.plan.begins_ms(),
            clicks: self.stream.log.len() as u64,
            violation: breach.map(|breach| Finding::of(breach, self.trace.tail())),
            ..self.report
        }
    }
}
