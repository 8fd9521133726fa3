//! The entry point of budget checks: finds each campaign's actor, creates it on first use, and evicts it when idle.
//!
//! A check sends no message and never waits: the thread that received the request answers it from this node's replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use clicktally_budget::{BudgetAnswer, BudgetRules, LaneFailure, LastDecision, RECENT_MINUTES, WaitingPlace, close};
use clicktally_ports::{AtRisk, BudgetLane};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::money::{Currency, Micros};
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry;
use clicktally_state::group_state::GroupState;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::budget_actor::{BudgetActor, Known, Moment};
use super::metrics;
use super::unwritten_clicks::UnwrittenClicks;
use crate::log_clock::LogClock;

/// Maximum number of campaign actors on one node. They take less than a gigabyte.
pub const AWAKE_MAX: usize = 1_000_000;
/// Number of lock stripes (shelves). Checks of campaigns on different shelves do not contend.
const SHELVES: usize = 64;
const SHELF_MAX: usize = AWAKE_MAX / SHELVES;
const UPKEEP_EVERY: Duration = Duration::from_secs(5);

/// The actors of recently checked campaigns. No result depends on their order.
type Awake = HashMap<CampaignId, BudgetActor, RandomState>;
type Shelf = Mutex<Awake>;

/// The production budget lane of a node.
pub struct BudgetDesk {
    /// This node's replicas, indexed by group id.
    groups: Vec<Arc<Group>>,
    partitioner: Partitioner,
    clock: Arc<dyn Clock>,
    log_clock: Arc<LogClock>,
    unwritten: Arc<UnwrittenClicks>,
    rules: BudgetRules,
    shelves: Arc<[Shelf]>,
}

impl BudgetDesk {
    pub fn new(
        groups: Vec<Arc<Group>>,
        partitioner: Partitioner,
        clock: Arc<dyn Clock>,
        log_clock: Arc<LogClock>,
        rules: BudgetRules,
    ) -> BudgetDesk {
        let shelves = (0..SHELVES).map(|_| Shelf::default()).collect();
        let unwritten = Arc::new(UnwrittenClicks::new(Arc::clone(&clock)));
        BudgetDesk { groups, partitioner, clock, log_clock, unwritten, rules, shelves }
    }

    /// The tracker of clicks that are not yet written to Kafka, which answers count as unseen spend.
    pub fn unwritten(&self) -> Arc<UnwrittenClicks> {
        Arc::clone(&self.unwritten)
    }

    /// Periodically evicts idle campaigns, and exports the money at risk of the others. Runs until `stop`.
    pub fn upkeep(&self, mut stop: watch::Receiver<bool>) -> impl Future<Output = ()> + Send + use<> {
        let (shelves, clock) = (Arc::clone(&self.shelves), Arc::clone(&self.clock));
        async move {
            let mut at_risk: BTreeMap<Currency, Micros> = BTreeMap::new();
            while retry::pause(UPKEEP_EVERY, &mut stop).await.is_some() {
                // A currency that is no longer asked about is shown as 0.
                at_risk.values_mut().for_each(|sum| *sum = 0);
                let now = clock.monotonic();
                for shelf in shelves.iter() {
                    forget_idle(&mut shelf.lock(), now, &mut at_risk);
                }
                metrics::show_at_risk(&at_risk);
            }
        }
    }

    /// Why every campaign of some group is paused now, if so. It ignores the lag of other regions, which start later.
    pub fn reason_to_pause_all(&self) -> Option<&'static str> {
        self.groups.iter().find_map(|group| {
            let before = self.moment(group);
            let moment = Moment { complete_to_ms: group.read(GroupState::complete_to_ms), ..before };
            let answer = BudgetActor::default().answer(0, &Known::unspent(), &moment, &self.rules);
            (!answer.decision.is_positive()).then_some(answer.reason)
        })
    }

    /// Collects the facts that do not need the replica's lock.
    fn moment(&self, group: &Group) -> Moment {
        let staleness = group.staleness();
        if let Some(age) = staleness {
            metrics::STALENESS.observe(age.as_secs_f64());
        }
        // A recent proof of freshness implies a majority. So the heartbeats, which cost more to read, are consulted
        // only when the proof is old.
        let lately = self.rules.cut_off_max;
        Moment {
            staleness,
            hears_majority: staleness.is_some_and(|age| age <= lately) || group.hears_majority(lately),
            applied: 0,
            complete_to_ms: 0,
            counted_to_ms: 0,
            unwritten_for: self.unwritten.longest(),
            log_now_ms: self.log_clock.reached(),
            clock_difference_ms: self.log_clock.difference_ms().unwrap_or(0).unsigned_abs(),
            now_ms: self.clock.now_ms(),
            now: self.clock.monotonic(),
        }
    }

    fn shelf_of(&self, campaign_id: CampaignId) -> &Shelf {
        &self.shelves[usize::try_from(campaign_id % SHELVES as u64).unwrap_or(0)]
    }

    fn ask(&self, campaign_id: CampaignId, state: &GroupState, moment: &Moment) -> BudgetAnswer {
        let mut shelf = self.shelf_of(campaign_id).lock();
        if let Some(answer) = shelf.get(&campaign_id).and_then(|actor| actor.answer_again(moment)) {
            return answer;
        }
        // An unknown campaign gets no actor, so invented ids cannot fill the node's memory.
        let Some(known) = Known::of(state, campaign_id, moment) else {
            return close(campaign_id, LaneFailure::UnknownCampaign, moment.now_ms);
        };
        if shelf.len() >= SHELF_MAX && !shelf.contains_key(&campaign_id) {
            return close(campaign_id, LaneFailure::Full, moment.now_ms);
        }
        let actor = shelf.entry(campaign_id).or_default();
        if actor.must_look_back(moment.now) {
            actor.look_back(campaign_id, state.windows().values().rev().take(RECENT_MINUTES), moment.now);
        }
        actor.answer(campaign_id, &known, moment, &self.rules)
    }
}

fn keep_most(campaigns: &mut Vec<AtRisk>, count: usize) {
    campaigns.sort_unstable_by_key(|campaign| (Reverse(campaign.at_risk.amount_micros), campaign.campaign_id));
    campaigns.truncate(count);
}

fn forget_idle(shelf: &mut Awake, now: Duration, at_risk: &mut BTreeMap<Currency, Micros>) {
    shelf.retain(|_, actor| {
        let is_idle = actor.is_idle(now);
        if let Some(money) = actor.at_risk().filter(|_| !is_idle) {
            let sum = at_risk.entry(money.currency).or_default();
            *sum = sum.saturating_add(money.amount_micros);
        }
        !is_idle
    });
}

impl BudgetLane for BudgetDesk {
    /// Locks each replica once for all its campaigns. A thousand campaigns take less than a millisecond.
    fn check(&self, campaigns: &[CampaignId]) -> Vec<BudgetAnswer> {
        let unasked = |&campaign: &CampaignId| close(campaign, LaneFailure::Timeout, 0);
        let mut answers: Vec<BudgetAnswer> = campaigns.iter().map(unasked).collect();
        let places = answers.iter().enumerate();
        let mut asked: Vec<(GroupId, usize)> =
            places.map(|(place, answer)| (self.partitioner.group(answer.campaign_id), place)).collect();
        asked.sort_by_key(|(group, _)| *group);
        for asked in asked.chunk_by(|one, next| one.0 == next.0) {
            let group = &self.groups[usize::from(asked[0].0.0)];
            let before = self.moment(group);
            group.read_at(|state, applied| {
                let (complete_to_ms, counted_to_ms) = (state.complete_to_everywhere_ms(), state.complete_to_ms());
                let moment = Moment { applied, complete_to_ms, counted_to_ms, ..before };
                for &(_, place) in asked {
                    answers[place] = self.ask(campaigns[place], state, &moment);
                }
            });
        }
        answers
    }

    fn note_unwritten(&self, partitions: &[i32], waited: Duration) {
        self.unwritten.note(partitions.iter().copied().map(WaitingPlace::Partition), waited);
    }

    fn log_now_ms(&self) -> Option<LogMillis> {
        self.log_clock.reached()
    }

    fn last_decisions(&self, campaign: CampaignId) -> Vec<LastDecision> {
        self.shelf_of(campaign).lock().get(&campaign).map_or_else(Vec::new, |actor| actor.decisions().collect())
    }

    fn most_at_risk(&self, count: usize) -> Vec<AtRisk> {
        let mut by_currency: BTreeMap<Currency, Vec<AtRisk>> = BTreeMap::new();
        for shelf in self.shelves.iter() {
            let of_actor = |(campaign_id, actor): (&CampaignId, &BudgetActor)| {
                let (at_risk, last) = (actor.at_risk()?, actor.decisions().next()?);
                Some(AtRisk { campaign_id: *campaign_id, at_risk, last })
            };
            let campaigns = shelf.lock().iter().filter_map(of_actor).collect::<Vec<_>>();
            for campaign in campaigns {
                by_currency.entry(campaign.at_risk.currency).or_default().push(campaign);
            }
            by_currency.values_mut().for_each(|most| keep_most(most, count));
        }
        by_currency.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use clicktally_budget::BudgetDecision;
    use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
    use clicktally_proto::clock::SystemClock;
    use clicktally_proto::command::{
        AssignShard, COMMAND_LEVEL, CampaignTerms, Command, GroupSettings, NodeRecord, Outcome,
    };
    use clicktally_proto::counts::cell_block::CellBlock;
    use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
    use clicktally_proto::event_time::{EventTimeRules, Minute};
    use clicktally_proto::identity::shard_key::{GroupId, ShardId};
    use clicktally_proto::money::Currency;
    use clicktally_raft_store::disk_storage::DiskStorage;
    use clicktally_raft_store::group::ProposeError;
    use clicktally_raft_store::peers::transport::HttpTransport;
    use clicktally_raft_store::store::RaftStore;
    use clicktally_raft_store::store_config::{RaftTiming, SnapshotRules, StoreConfig};
    use tokio::net::TcpListener;

    use super::*;
    use crate::log_clock::tests::agreeing;

    const CAMPAIGN: CampaignId = 7;

    struct World {
        store: RaftStore,
        _folder: tempfile::TempDir,
    }

    impl World {
        async fn start() -> World {
            let folder = tempfile::tempdir().unwrap();
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let config = StoreConfig {
                cluster: "budget".to_owned(),
                node: 1,
                groups: 1,
                founders: BTreeMap::from([(1, listener.local_addr().unwrap().to_string())]),
                timing: RaftTiming::default(),
                snapshots: SnapshotRules::default(),
                heartbeat_gap_max: Duration::from_secs(1),
                command_level: COMMAND_LEVEL,
            };
            let transport = Arc::new(HttpTransport::new("budget").unwrap());
            let storage = Arc::new(DiskStorage::new(folder.path()));
            let store = RaftStore::open(config, storage, transport, Arc::new(SystemClock)).await.unwrap();
            store.serve(listener);
            let world = World { store, _folder: folder };
            let settings = GroupSettings::new(1, EventTimeRules::default());
            world.propose(Command::Configure(settings)).await;
            let address = String::new();
            let node =
                NodeRecord { node: 1, http_address: address.clone(), peer_address: address, can_aggregate: true };
            world.propose(Command::RegisterNode(node)).await;
            for shard in ShardId::of_group(GroupId(0)) {
                world
                    .propose(Command::AssignShard(AssignShard { shard, owner: Some(1), expected_epoch: Epoch(0) }))
                    .await;
            }
            world
        }

        fn group(&self) -> &Group {
            self.store.group(GroupId(0)).unwrap()
        }

        async fn propose(&self, command: Command) -> Outcome {
            loop {
                match self.group().propose(&command).await {
                    Ok(outcome) => return outcome,
                    Err(ProposeError::Retry(_)) => {}
                    Err(error) => panic!("{error}"),
                }
            }
        }

        async fn set_budget(&self, budget_micros: i64) {
            let terms = CampaignTerms::plain(CAMPAIGN, 10, budget_micros);
            assert!(matches!(self.propose(Command::SetCampaign(terms)).await, Outcome::CampaignSet { .. }));
        }

        /// Every shard reports that it is complete; the first one with these clicks.
        async fn count(&self, clicks: u64) {
            for shard in ShardId::of_group(GroupId(0)) {
                let mine = if shard == ShardId(0) { clicks } else { 0 };
                let key = CellKey::plain(Minute(1), CAMPAIGN, 1);
                let mut cells = vec![CellDelta { key, counts: Counts { clicks: mine, ..Counts::default() } }];
                cells.retain(|cell| cell.counts.clicks > 0);
                let checkpoint = Checkpoint {
                    shard,
                    epoch: Epoch(1),
                    from: 0,
                    to: mine,
                    watermark_ms: 0,
                    complete_to_ms: SystemClock.now_ms(),
                    outcomes: OutcomeCounts { read: mine, counted: mine, ..OutcomeCounts::default() },
                    cells: CellBlock::pack(&mut cells),
                    seen: Vec::new(),
                };
                assert_eq!(self.propose(Command::lone(checkpoint)).await, Outcome::Done);
            }
            while self.group().read_barrier().await.is_err() {}
        }

        fn desk(&self, staleness_max: Duration) -> BudgetDesk {
            let groups = vec![Arc::new(self.group().clone())];
            let rules = BudgetRules {
                staleness_max,
                cut_off_max: staleness_max,
                counting_lag_max: PATIENT,
                ..BudgetRules::default()
            };
            BudgetDesk::new(groups, Partitioner::new(1), Arc::new(SystemClock), agreeing(), rules)
        }
    }

    const PATIENT: Duration = Duration::from_secs(3_600);

    fn reason(desk: &BudgetDesk, campaign: CampaignId) -> (BudgetDecision, &'static str) {
        let answers = desk.check(&[campaign]);
        assert_eq!(answers.len(), 1);
        (answers[0].decision, answers[0].reason)
    }

    fn awake(desk: &BudgetDesk) -> usize {
        desk.shelves.iter().map(|shelf| shelf.lock().len()).sum()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_budget_opens_when_everything_is_counted_and_closes_when_it_is_spent() {
        let world = World::start().await;
        let desk = world.desk(PATIENT);
        assert_eq!(reason(&desk, CAMPAIGN), (BudgetDecision::Pause, "unknown_campaign"));
        assert_eq!(awake(&desk), 0, "an invented campaign must not get an actor");

        world.set_budget(1_000).await;
        while world.group().read_barrier().await.is_err() {}
        assert_eq!(reason(&desk, CAMPAIGN), (BudgetDecision::Pause, "counting_behind"));
        assert_eq!(desk.reason_to_pause_all(), Some("counting_behind"));

        world.count(50).await;
        assert_eq!(desk.reason_to_pause_all(), None);
        assert_eq!(reason(&desk, CAMPAIGN), (BudgetDecision::Serve, "within_budget"));
        let answers = desk.check(&[CAMPAIGN, 8]);
        assert_eq!(answers.iter().map(|answer| answer.campaign_id).collect::<Vec<_>>(), [CAMPAIGN, 8]);
        assert_eq!(answers[0].risk_inputs.cost_per_click_micros, 10);
        let mixed: Vec<CampaignId> = (0..1_000).rev().map(|number| number % 300).collect();
        for (answer, &campaign) in desk.check(&mixed).iter().zip(&mixed) {
            let reason = if campaign == CAMPAIGN { "within_budget" } else { "unknown_campaign" };
            assert_eq!((answer.campaign_id, answer.reason), (campaign, reason));
        }
        assert_eq!(awake(&desk), 1);
        let most = desk.most_at_risk(5);
        assert_eq!((most.len(), most[0].campaign_id, most[0].last.reason), (1, CAMPAIGN, "within_budget"));
        assert!(desk.most_at_risk(0).is_empty());
        let reasons: Vec<_> = desk.last_decisions(CAMPAIGN).iter().map(|past| past.reason).collect();
        assert_eq!(reasons, ["within_budget", "counting_behind"]);
        assert_eq!(reason(&world.desk(Duration::ZERO), CAMPAIGN), (BudgetDecision::Pause, "replica_stale"));

        world.set_budget(500).await;
        assert_eq!(reason(&desk, CAMPAIGN), (BudgetDecision::Pause, "budget_spent"));

        let mut at_risk = BTreeMap::new();
        let asked_at = SystemClock.monotonic();
        desk.shelves.iter().for_each(|shelf| forget_idle(&mut shelf.lock(), asked_at, &mut at_risk));
        // One click at its price.
        assert_eq!((awake(&desk), at_risk), (1, BTreeMap::from([(Currency::USD, 10)])));
        let later = asked_at + Duration::from_secs(61);
        desk.shelves.iter().for_each(|shelf| forget_idle(&mut shelf.lock(), later, &mut BTreeMap::new()));
        assert_eq!(awake(&desk), 0);
        world.store.shutdown().await;
    }
}
