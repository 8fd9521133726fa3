//! One story from its first tick to its verdict: a start, faults, and a time in which everything must heal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_raft_store::group::Group;

use super::builds::Builds;
use super::disk::End;
use super::entropy;
use super::faults::{Action, Faults};
use super::hosts::Hosts;
use super::new_log::NewLog;
use super::operator::Chore;
use super::process::{event_time_rules, live};
use super::verdict;
use super::watch::{Watch, breach};
use super::world::{World, millis};
use crate::click_oracle::ClickOracle;
use crate::edition::{Edition, Story};
use crate::random::Stream;
use crate::report::{Breach, Finding, SeedReport};
use crate::traffic::{Traffic, TrafficPlan};
use crate::transactions::Transactions;
use clicktally_chaos::checks::Invariant;

/// Traffic comes in bursts.
const TRAFFIC_EVERY_MS: u64 = 200;
/// All founders have joined by then.
const START_MS: u64 = 5_000;
const FAULTS_MS: u64 = 60_000;
/// After the last fault everything must have converged within this.
const HEALED_WITHIN_MS: u64 = 30_000;
/// Several elections.
const ALONE_MS: u64 = 6_000;
/// In this many of a thousand stories, the raw topic is made again in the end.
const NEW_LOG: u64 = 400;
/// Until the operator adopts it: a node starts, and shards find owners.
const UNADOPTED_MS: u64 = 6_000;
/// A dead voter must have been replaced within this: an election, three leases of silence, and a change of voters.
const REPLACED_WITHIN_MS: u64 = 8_000;

/// Runs one story, once in a process.
///
/// # Panics
/// The second time in a process.
pub fn run_story(story: Story) -> SeedReport {
    entropy::sow(story.seed.0);
    clicktally_proto::fault::plant_next_level();
    // In a new thread, which has not drawn anything yet.
    let ran = std::thread::Builder::new().name("simulation".to_owned()).spawn(move || Run::new(story).run());
    ran.expect("a thread").join().expect("the driver does not panic")
}

struct Run {
    world: Arc<World>,
    hosts: Hosts,
    traffic: Traffic,
    transactions: Transactions,
    oracle: ClickOracle,
    watch: Watch,
    faults: Faults,
    /// Draws the voters that die for good.
    deaths: Stream,
    dead: BTreeSet<NodeId>,
    /// Draws the nodes that are alone together.
    pairs: Stream,
    /// Draws whether the raw topic is made again, and which node restarts then.
    topics: Stream,
    report: SeedReport,
}

impl Run {
    fn new(story: Story) -> Run {
        let seed = story.seed;
        let world = World::new(story).install();
        let (shape, partitioner) = (world.shape, world.shape.partitioner());
        world.line(format_args!("{shape}"));
        let builds = Builds::new(story, &world, START_MS);
        let hosts = Hosts::new(Arc::clone(&world), seed.stream("hosts"));
        let faults = Faults::new(story, builds, &world, START_MS);
        let plan = TrafficPlan::draw(seed, u16::try_from(partitioner.partitions()).unwrap_or(0));
        let report =
            SeedReport { seed: seed.0, edition: story.edition, shape: shape.to_string(), ..SeedReport::default() };
        let rules = event_time_rules();
        let mut run = Run {
            world,
            hosts,
            traffic: Traffic::new(story, plan, partitioner, rules).for_whole_nodes(),
            transactions: Transactions::draw(story),
            oracle: ClickOracle::new(partitioner, rules),
            watch: Watch::default(),
            faults,
            deaths: seed.stream("deaths"),
            dead: BTreeSet::new(),
            pairs: seed.stream("pairs"),
            topics: seed.stream("topics"),
            report,
        };
        shape.nodes().for_each(|node| run.start(node));
        run
    }

    fn start(&mut self, node: NodeId) {
        self.report.levels.insert(self.world.host(node, |host| host.build).command_level());
        self.hosts.start(node, live(Arc::clone(&self.world), node));
    }

    fn run(mut self) -> SeedReport {
        let verdict = self.live_through();
        let (hash, lines, tail) = self.world.with_trace(|trace| (trace.hash(), trace.lines(), trace.tail()));
        self.report.simulated_ms = millis(self.world.elapsed());
        (self.report.trace_hash, self.report.trace_lines) = (hash, lines);
        self.report.violation = verdict.err().map(|breach| Finding::of(breach, tail));
        self.report
    }

    fn live_through(&mut self) -> Result<(), Breach> {
        self.until(START_MS)?;
        let end_ms = START_MS + FAULTS_MS;
        while millis(self.world.elapsed()) < end_ms {
            self.click_in_time();
            let actions = self.faults.tick(&self.world, &mut self.traffic, &mut self.report);
            self.act(actions);
            self.step()?;
        }
        let actions = self.faults.heal(&self.world, &mut self.traffic);
        self.act(actions);
        self.converge(end_ms + HEALED_WITHIN_MS)?;
        if self.world.shape.has_learners() {
            if self.report.edition >= Edition::TWO_ALONE {
                self.leave_two_alone()?;
            }
            self.lose_two_voters()?;
        }
        let sent = self.world.wire.lock().sent;
        self.world.line(format_args!("{sent} datagrams were sent"));
        let groups = self.replicas()?;
        verdict::judge(&self.world, &mut self.oracle, &groups)?;
        // Groups name their log when a shard starts.
        let is_named = groups.iter().all(|group| group.read(|state| state.log_id().is_some()));
        drop(groups);
        if self.report.edition >= Edition::LEASE_HOLDERS && is_named && self.topics.permille(NEW_LOG) {
            self.make_log_again()?;
        }
        Ok(())
    }

    /// The raw topic is deleted and made again while a node restarts. Later an operator adopts it.
    fn make_log_again(&mut self) -> Result<(), Breach> {
        self.world.line(format_args!("the raw topic is made again"));
        self.report.fault("log made again");
        let new_log = NewLog::make(&self.world, &self.replicas()?);
        // Not the first one, whose replicas are judged.
        let others: Vec<NodeId> = self.living().skip(1).collect();
        if let Some(&node) = self.topics.pick(&others) {
            self.end(node);
            self.start(node);
        }
        self.until(millis(self.world.elapsed()) + UNADOPTED_MS)?;
        new_log.judge(&self.world, &self.replicas()?)?;
        self.world.log.lock().adopt();
        self.converge(millis(self.world.elapsed()) + HEALED_WITHIN_MS)?;
        Ok(new_log.judge(&self.world, &self.replicas()?)?)
    }

    /// One voter is down while another one leaves and comes back. Then they are alone for a while. As far as the first
    /// one knows, the two are a majority.
    fn leave_two_alone(&mut self) -> Result<(), Breach> {
        let groups: Vec<GroupId> = self.world.shape.groups().collect();
        let group = self.pairs.pick(&groups).copied().unwrap_or(GroupId(0));
        let mut voters = self.voters(group);
        let [late, returning] = [(); 2].map(|()| {
            let at = usize::try_from(self.pairs.below(voters.len() as u64)).unwrap_or(0);
            voters.swap_remove(at)
        });
        self.world.line(format_args!("node {late} misses that node {returning} leaves and comes back"));
        self.report.fault("two former voters are alone");
        // The late node applies the first half of the removal. It refuses the vote of an empty disk if the node is in
        // its roster.
        self.world.set_chore(returning, Chore::Deregister);
        let is_registered = |groups: Arc<[Group]>| {
            groups.iter().any(|group| group.read(|state| state.nodes().contains_key(&returning)))
        };
        self.wait_for("the late node applies the removal", |world| !world.groups(late).is_none_or(is_registered))?;
        self.end(late);
        self.world.set_chore(returning, Chore::Leave);
        self.wait_for("the node leaves and starts anew", |world| {
            world.chores.lock().of(returning) == Some(Chore::Return) && world.groups(returning).is_some()
        })?;
        let others: Vec<NodeId> =
            self.world.nodes.iter().copied().filter(|node| ![late, returning].contains(node)).collect();
        others.iter().for_each(|node| self.end(*node));
        self.start(late);
        self.until(millis(self.world.elapsed()) + ALONE_MS)?;
        others.iter().for_each(|node| self.start(*node));
        self.converge(millis(self.world.elapsed()) + HEALED_WITHIN_MS)
    }

    fn wait_for(&mut self, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), Breach> {
        let deadline_ms = millis(self.world.elapsed()) + HEALED_WITHIN_MS;
        while !is_so(&self.world) {
            if millis(self.world.elapsed()) >= deadline_ms {
                return Err(breach(Invariant::Liveness, format!("not within {HEALED_WITHIN_MS} ms: {what}")).into());
            }
            self.until(millis(self.world.elapsed()) + 1)?;
        }
        Ok(())
    }

    /// Until it is started again.
    fn end(&mut self, node: NodeId) {
        self.world.end(node, End::Killed);
        self.hosts.end(node);
    }

    /// Two of a group's three voters die for good, the second after the first must have been replaced. The others go on
    /// counting.
    fn lose_two_voters(&mut self) -> Result<(), Breach> {
        let groups: Vec<GroupId> = self.world.shape.groups().collect();
        let group = self.deaths.pick(&groups).copied().unwrap_or(GroupId(0));
        let mut voters = self.voters(group);
        for _ in 0..2 {
            let at = usize::try_from(self.deaths.below(voters.len() as u64)).unwrap_or(0);
            let node = voters.swap_remove(at);
            self.world.line(format_args!("node {node}, a voter of group {}, dies for good", group.0));
            self.report.fault("a voter dies for good");
            self.end(node);
            self.dead.insert(node);
            let until_ms = millis(self.world.elapsed()) + REPLACED_WITHIN_MS;
            while millis(self.world.elapsed()) < until_ms {
                self.click_in_time();
                self.until(millis(self.world.elapsed()) + 1)?;
            }
        }
        self.converge(millis(self.world.elapsed()) + HEALED_WITHIN_MS)
    }

    fn living(&self) -> impl Iterator<Item = NodeId> {
        self.world.nodes.iter().copied().filter(|node| !self.dead.contains(node))
    }

    /// The voters of a group, as a living node knows them.
    fn voters(&self, group: GroupId) -> Vec<NodeId> {
        let groups = self.replicas().ok();
        let reign = groups.and_then(|groups| Some(groups.iter().find(|known| known.id() == group)?.reign()));
        reign.into_iter().flat_map(|reign| reign.voters).collect()
    }

    fn act(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::End(node) => self.hosts.end(node),
                Action::Start(node) if self.dead.contains(&node) => {}
                Action::Start(node) => self.start(node),
                Action::Freeze(node) => self.hosts.freeze(node),
                Action::Thaw(node) => self.hosts.thaw(node),
                Action::Truncate(shard, end) => {
                    let mut log = self.world.log.lock();
                    // Records that existed once must still be counted.
                    self.oracle.read_on(&log, shard);
                    log.truncate(shard, end);
                }
            }
        }
    }

    fn until(&mut self, ms: u64) -> Result<(), Breach> {
        while millis(self.world.elapsed()) < ms {
            let actions = self.faults.tend(&self.world, &mut self.traffic);
            self.act(actions);
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Breach> {
        self.hosts.tick();
        if let Some(panic) = self.world.panic() {
            return Err(Breach::Panic(panic));
        }
        if let Some(violation) = self.world.violation() {
            return Err(violation.into());
        }
        Ok(self.watch.look(&self.world, &mut self.oracle)?)
    }

    fn click_in_time(&mut self) {
        if millis(self.world.elapsed()).is_multiple_of(TRAFFIC_EVERY_MS) {
            self.click();
        }
    }

    /// Writes clicks straight into the log.
    fn click(&mut self) {
        let now_ms = self.world.now_ms();
        let mut log = self.world.log.lock();
        for produced in self.traffic.tick(now_ms) {
            // Producers avoid a partition that has lost records until its operator lets them back.
            if log.truncated_from(produced.shard).is_some() {
                continue;
            }
            log.append(produced.shard, now_ms, produced.value);
            self.report.clicks += produced.ids.len() as u64;
            self.oracle.sent(&produced.ids, true);
            if let Some(aborted) = self.transactions.end(now_ms, produced.shard) {
                self.report.fault(if aborted.is_empty() { "transaction committed" } else { "transaction aborted" });
                log.end_transaction(produced.shard, now_ms, aborted);
            }
        }
    }

    fn converge(&mut self, deadline_ms: u64) -> Result<(), Breach> {
        loop {
            let missing = self.missing();
            let Some(missing) = missing else { break };
            if millis(self.world.elapsed()) >= deadline_ms {
                let detail = format!("still not healed after {HEALED_WITHIN_MS} ms: {missing}");
                return Err(breach(Invariant::Liveness, detail).into());
            }
            self.until(millis(self.world.elapsed()) + 50)?;
        }
        Ok(self.watch.compare(&self.world)?)
    }

    /// Why the cluster has not converged yet.
    fn missing(&self) -> Option<String> {
        if let Some((node, chore)) = self.world.chores.lock().all().first() {
            return Some(format!("the operator is not done with node {node}: {chore:?}"));
        }
        let ends: Vec<(ShardId, u64)> = {
            let log = self.world.log.lock();
            let whole = log.shards().filter(|shard| log.truncated_from(*shard).is_none());
            whole.map(|shard| (shard, log.held(shard).len() as u64)).collect()
        };
        let mut applied: BTreeMap<GroupId, BTreeMap<u64, NodeId>> = BTreeMap::new();
        for node in self.living() {
            let Some(groups) = self.world.groups(node) else { return Some(format!("node {node} is not up")) };
            for group in groups.iter() {
                let id = group.id();
                let behind = group.read(|state| {
                    let behind = ends.iter().filter(|(shard, _)| shard.group() == id).find_map(|(shard, end)| {
                        let at = state.shard(*shard).map_or(0, |entry| entry.committed_offset);
                        (at != *end).then(|| format!("node {node}: shard {} is at {at} of {end}", shard.0))
                    });
                    let is_published = state.published_revision() >= state.newest_revision();
                    behind.or_else(|| (!is_published).then(|| format!("node {node}: not everything is published")))
                });
                if behind.is_some() {
                    return behind;
                }
                applied.entry(id).or_default().insert(*group.applied().borrow(), node);
            }
        }
        if let Some(unfinished) = self.unwritten().or_else(|| self.unreplaced()) {
            return Some(unfinished);
        }
        // Idle shards keep proving themselves complete, so the replicas are only sometimes at the same index.
        applied.values().any(|applied| applied.len() != 1).then(|| format!("the replicas are at {applied:?}"))
    }

    /// A group that has another number of voters than it should, or a dead one.
    fn unreplaced(&self) -> Option<String> {
        let mut groups = self.world.shape.groups().map(|group| (group, self.voters(group)));
        let is_wrong = |voters: &Vec<NodeId>| {
            voters.len() != self.world.shape.voters() || voters.iter().any(|voter| self.dead.contains(voter))
        };
        let (group, voters) = groups.find(|(_, voters)| is_wrong(voters))?;
        Some(format!("the voters of group {} are {voters:?}", group.0))
    }

    /// An outbound partition that is not fully in the tables yet.
    fn unwritten(&self) -> Option<String> {
        let (log, database) = (self.world.log.lock(), self.world.database.lock());
        log.outbound_ends().find_map(|(at, end)| {
            let read = database.tables().progress.get(&at).copied().unwrap_or(0);
            (read != end).then(|| format!("the tables hold {}/{} up to {read} of {end}", at.0, at.1))
        })
    }

    /// Those of the first living node.
    fn replicas(&self) -> Result<Arc<[Group]>, Breach> {
        let groups = self.living().find_map(|node| self.world.groups(node));
        groups.ok_or_else(|| breach(Invariant::Liveness, "no node is up".to_owned()).into())
    }
}
