//! Brings a group's state from the time of a backup to the end of the log, without a cluster. Pure.
//!
//! The shards' own rules decide each click, and apply charges it. So duplicates, signed prices and daily budgets come
//! out as they did in the lost cluster. Time is that of the records' arrival, and goes in rounds. A change of terms
//! ends a round, so that each click gets the price of its time.

use std::collections::VecDeque;

use clicktally_database::catalog::{ExportedAd, ExportedCatalogue, ExportedRevision};
use clicktally_proto::ad_history::{MOVES_KEPT_DAYS, MOVES_MAX};
use clicktally_proto::click_log::{LogRecord, OutRecord};
use clicktally_proto::codec;
use clicktally_proto::command::{
    AdEntry, AdoptLog, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, Decision, GroupSettings, KeepTexts,
    NodeRecord, Outcome, PlannedTerms, Rejection, ShardCheckpoint,
};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::identity::text_list::TextList;
use clicktally_proto::log_time::LogMillis;
use clicktally_state::group_state::GroupState;
use thiserror::Error;

use crate::shard::shard_state::{Cut, ShardState, ShardTerms};
use crate::sink::window_news::WindowNews;

/// Windows fire, become final and leave the state at the end of a round.
const ROUND_MS: u64 = 10_000;
/// Owns the shards during the replay. No configuration can have this id.
const REPLAYER: NodeId = NodeId::MAX;

#[derive(Debug, Error)]
pub enum ReplayError {
    #[error("{0}: raise [cluster] state_bytes_max")]
    Full(Rejection),
    #[error("the backup's state refuses a step of the replay: {0}")]
    Refused(String),
}

fn refused(reason: impl ToString) -> ReplayError {
    ReplayError::Refused(reason.to_string())
}

/// What PostgreSQL and the archive know of the group. It may be newer than the state.
#[derive(Debug, Clone, Default)]
pub struct Exported {
    /// The terms that came after the state, in the order of their revisions.
    pub terms: VecDeque<ExportedRevision>,
    /// The archive's journal, if it is newer than the state. `terms` has its terms too.
    pub journal: Option<ExportedCatalogue>,
    /// Terms that were planned for an earlier time are among them, or were cancelled.
    pub terms_complete_to_ms: UnixMillis,
    /// Rows of earlier minutes are final there, and may have been recounted since. They are not published again.
    pub rows_complete_before: Minute,
}

#[derive(Debug)]
pub struct Replay {
    state: GroupState,
    settings: GroupSettings,
    /// Index of the last applied entry.
    index: u64,
    exported: Exported,
    /// The group's shards, ordered by salt.
    shards: Vec<ShardState>,
    out_records: Vec<OutRecord>,
}

impl Replay {
    /// `index`: above every revision that the lost cluster can have published.
    ///
    /// # Errors
    /// The state has other settings.
    pub fn begin(
        state: GroupState,
        settings: GroupSettings,
        index: u64,
        exported: Exported,
    ) -> Result<Replay, ReplayError> {
        let index = index.max(state.newest_revision()).max(state.newest_terms());
        let mut replay = Replay { state, settings, index, exported, shards: Vec::new(), out_records: Vec::new() };
        replay.apply(&Command::Configure(settings))?;
        replay.remove_nodes()?;
        let (http_address, peer_address) = ("replay:1".to_owned(), "replay:2".to_owned());
        let record = NodeRecord { node: REPLAYER, http_address, peer_address, can_aggregate: true };
        replay.apply(&Command::RegisterNode(record))?;
        for (shard, entry) in replay.state.shards().clone() {
            let assignment = AssignShard { shard, owner: Some(REPLAYER), expected_epoch: entry.epoch };
            replay.apply(&Command::AssignShard(assignment))?;
        }
        let complete_to_ms = replay.exported.terms_complete_to_ms;
        while let Some(plan) = replay.state.due_terms(complete_to_ms.saturating_sub(1)).pop() {
            replay.apply(&Command::CancelTerms(plan))?;
        }
        Ok(replay)
    }

    pub fn state(&self) -> &GroupState {
        &self.state
    }

    /// The next records are of this topic. If the group counted another one, every shard begins at offset 0.
    pub fn count_log(&mut self, log: LogId, decision: &Decision) -> Result<(), ReplayError> {
        let expected = self.state.log_id().unwrap_or(log);
        self.apply(&Command::AdoptLog(AdoptLog { log, expected, decision: decision.clone() }))?;
        let (partitioner, event_time) = (Partitioner::new(self.settings.groups), self.settings.event_time);
        self.shards.clear();
        for (&shard, entry) in self.state.shards() {
            let terms = ShardTerms { shard, epoch: entry.epoch, partitioner, event_time };
            self.shards.push(ShardState::restore(terms, entry, &self.state.seen_blocks(shard)).map_err(refused)?);
        }
        Ok(())
    }

    /// No record that is still to come arrived before `at_ms`. Returns the end of the round (exclusive).
    pub fn begin_round(&mut self, at_ms: UnixMillis) -> Result<UnixMillis, ReplayError> {
        self.shards.iter_mut().for_each(|shard| shard.prove_empty(LogMillis(at_ms)));
        self.take_exported_terms(at_ms)?;
        // Plans get their revisions here, so they wait for all terms that have one.
        while self.exported.terms.is_empty()
            && let Some(plan) = self.state.due_terms(at_ms).pop()
        {
            self.apply(&Command::EnactTerms(plan))?;
        }
        let exported_ms = self.exported.terms.front().map(|next| next.terms.effective_from_ms);
        let change_ms = exported_ms.or_else(|| self.state.first_planned_ms()).unwrap_or(UnixMillis::MAX);
        Ok(at_ms.saturating_add(ROUND_MS).min(change_ms))
    }

    /// Counts the shard's next record.
    pub fn take(&mut self, shard: ShardId, record: LogRecord<'_>) -> Result<(), ReplayError> {
        let salt = usize::from(shard.salt());
        self.shards[salt].take(record);
        if self.shards[salt].is_full() { self.commit(salt) } else { Ok(()) }
    }

    /// The shard has no further record below this offset.
    pub fn pass_to(&mut self, shard: ShardId, offset: u64) {
        let shard = &mut self.shards[usize::from(shard.salt())];
        shard.pass_to(offset.max(shard.position()));
    }

    /// Returns the records for the outbound topics. The state counts them as published.
    pub fn end_round(&mut self) -> Result<Vec<OutRecord>, ReplayError> {
        (0..self.shards.len()).try_for_each(|salt| self.commit(salt))?;
        let mut news = WindowNews::of(&self.state);
        news.skip_before(self.exported.rows_complete_before);
        self.out_records.extend(news.records());
        self.apply(&Command::SinkProgress { published_revision: news.newest_revision() })?;
        Ok(std::mem::take(&mut self.out_records))
    }

    /// Returns the index of the last entry, and a state without nodes.
    pub fn finish(mut self) -> Result<(u64, GroupState), ReplayError> {
        self.take_exported_terms(UnixMillis::MAX)?;
        // A pause may have ended unnoticed by the journal. So a stop that is due now gives away no earlier click.
        if let Some(free_after_stop_ms) = self.state.free_after_stop_ms() {
            self.apply(&Command::KeepAccounts { at_ms: self.state.complete_to_ms(), free_after_stop_ms })?;
        }
        self.remove_nodes()?;
        Ok((self.index, self.state))
    }

    fn commit(&mut self, salt: usize) -> Result<(), ReplayError> {
        let Some(cut) = self.shards[salt].cut() else { return Ok(()) };
        let Cut { checkpoint, charges, signed, out_records, heartbeats, late, .. } = cut;
        let (noted, texts) = self.shards[salt].texts().unsent();
        self.shards[salt].texts().note_kept(noted);
        texts.into_iter().for_each(|texts| self.keep(texts));
        self.out_records.extend(out_records);
        let (late, late_charges) = self.state.late_clicks(checkpoint.shard, late);
        let one = ShardCheckpoint { checkpoint, charges, signed, heartbeats, late, late_charges };
        self.apply(&Command::Checkpoints(vec![one.into()]))
    }

    /// Restores the exported terms up to `at_ms`. They keep their revisions, because bills name them. The journal is
    /// applied after the last terms, when all its campaigns exist.
    fn take_exported_terms(&mut self, at_ms: UnixMillis) -> Result<(), ReplayError> {
        while self.exported.terms.front().is_some_and(|next| next.terms.effective_from_ms <= at_ms)
            && let Some(ExportedRevision { revision, mut terms, delivery, texts, is_stopped }) =
                self.exported.terms.pop_front()
        {
            let campaign_id = terms.campaign_id;
            for planned in self.state.planned_terms(campaign_id) {
                let effective_from_ms = planned.effective_from_ms;
                if effective_from_ms <= terms.effective_from_ms {
                    self.apply(&Command::CancelTerms(PlannedTerms { campaign_id, effective_from_ms }))?;
                }
            }
            self.keep(KeepTexts { span: None, texts: TextList::from(texts.as_slice()) });
            // Set `expected_revision`, so that these terms differ from the terms in force even if only their revision
            // does.
            terms.expected_revision = Some(self.state.campaign(campaign_id).map_or(0, |campaign| campaign.revision));
            let command =
                Command::RestoreTerms { terms: Box::new(terms), delivery: delivery.map(Box::new), is_stopped };
            self.apply_at(revision, &command)?;
            self.apply(&Command::TermsExported { through_revision: revision })?;
        }
        if self.exported.terms.is_empty()
            && let Some(journal) = self.exported.journal.take()
        {
            self.take_states_and_plans(&journal)?;
            self.take_ads(journal)?;
        }
        Ok(())
    }

    /// A campaign that the journal does not know stays as it is.
    fn take_states_and_plans(&mut self, journal: &ExportedCatalogue) -> Result<(), ReplayError> {
        for (&campaign_id, &state) in &journal.states {
            if self.state.campaign(campaign_id).is_some() {
                let author = journal.authors.get(&campaign_id).cloned();
                self.apply(&Command::RestoreState { campaign_id, state, author })?;
            }
            for planned in self.state.planned_terms(campaign_id) {
                let effective_from_ms = planned.effective_from_ms;
                self.apply(&Command::CancelTerms(PlannedTerms { campaign_id, effective_from_ms }))?;
            }
        }
        let newest_terms = journal.terms.last_key_value().map_or(0, |(revision, _)| *revision);
        for (plan, ExportedRevision { terms, delivery, texts, .. }) in &journal.plans {
            let Some(campaign) = self.state.campaign(plan.campaign_id) else { continue };
            // PostgreSQL may be newer than the journal, and have seen the plan's time pass.
            let is_overtaken =
                campaign.revision > newest_terms && campaign.terms.effective_from_ms >= plan.effective_from_ms;
            if is_overtaken || plan.effective_from_ms < self.exported.terms_complete_to_ms {
                continue;
            }
            self.keep(KeepTexts { span: None, texts: TextList::from(texts.as_slice()) });
            let terms = CampaignTerms { expected_revision: None, ..terms.clone() };
            self.apply(&Command::plan(terms, delivery.clone(), journal.planned_fields.get(plan).copied()))?;
        }
        Ok(())
    }

    /// Restores the journal's ads. Each keeps its revision, because conditional edits name it.
    fn take_ads(&mut self, journal: ExportedCatalogue) -> Result<(), ReplayError> {
        // The journal keeps the moves that the state has forgotten, and those may exceed its bound.
        let all_ms = || journal.ads.values().flat_map(|ad| &ad.moves).map(|moved| moved.at_ms);
        let is_full = all_ms().count() + self.state.ad_history().moves.len() > MOVES_MAX;
        let since_ms = all_ms().max().filter(|_| is_full).unwrap_or(0).saturating_sub(MOVES_KEPT_DAYS * DAY_MS);
        for (ad_id, ExportedAd { campaign_id, revision, texts, handovers, mut moves }) in journal.ads {
            moves.retain(|moved| moved.at_ms >= since_ms);
            if self.state.ad(ad_id).is_none_or(|ad| ad.revision < revision) {
                self.keep(KeepTexts { span: None, texts: TextList::from(texts.as_slice()) });
                let ad = AdEntry { ad_id, campaign_id, expected_revision: None };
                let command = Command::SetAds { ads: vec![ad], handovers: handovers.clone(), moves };
                if self.apply_at(revision, &command).is_err() {
                    // Drop the moves rather than fail the restore, because a move within an advertiser changes no
                    // payer.
                    self.apply_at(revision, &Command::SetAds { ads: vec![ad], handovers, moves: Vec::new() })?;
                }
            }
        }
        Ok(())
    }

    /// A text that the state refuses is shown as digits. It changes no count.
    fn keep(&mut self, texts: KeepTexts) {
        let _ = self.apply(&Command::KeepTexts(texts));
    }

    fn remove_nodes(&mut self) -> Result<(), ReplayError> {
        let nodes: Vec<NodeId> = self.state.nodes().keys().copied().collect();
        nodes.into_iter().try_for_each(|node| self.apply(&Command::RemoveNode(node)))
    }

    fn apply(&mut self, command: &Command) -> Result<(), ReplayError> {
        self.index += 1;
        self.apply_at(self.index, command)
    }

    fn apply_at(&mut self, index: u64, command: &Command) -> Result<(), ReplayError> {
        let frame = codec::encode(command).map_err(refused)?;
        match self.state.apply(index, &frame, COMMAND_LEVEL).map_err(refused)?.of_only_part() {
            Outcome::Rejected(full @ Rejection::StateFull { .. }) => Err(ReplayError::Full(full)),
            Outcome::Rejected(rejection) => Err(refused(rejection)),
            outcome @ (Outcome::Fenced { .. } | Outcome::OffsetGap { .. }) => Err(refused(format!("{outcome:?}"))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::command::StateAuthor;
    use clicktally_proto::counts::window_block::BLOCK_CELLS_MAX;
    use clicktally_proto::counts::window_count::{WindowCount, WindowState};
    use clicktally_proto::delivery::CampaignState;
    use clicktally_proto::event_time::EventTimeRules;
    use clicktally_proto::identity::id_text::TextId;
    use clicktally_proto::identity::ids::ClickId;
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_state::catalogue_view::CatalogueView;
    use prost::Message;

    use super::*;
    use crate::sink::catalogue_news::Written;
    use crate::sink::window_rows::WindowRows;

    const BEGIN_MS: UnixMillis = 1_800_000_000_000;
    const LOG: LogId = LogId([1; 16]);
    const FIRST_INDEX: u64 = 1_000;

    fn terms(price_micros: i64, after_ms: u64) -> CampaignTerms {
        CampaignTerms { effective_from_ms: BEGIN_MS + after_ms, ..CampaignTerms::plain(7, price_micros, 1_000_000) }
    }

    fn decision() -> Decision {
        Decision { by: "operator".to_owned(), reason: "all disks are lost".to_owned(), at_ms: BEGIN_MS }
    }

    /// A backup in which a click costs 1, and 10 from the third second on.
    fn replay(exported: Exported) -> Replay {
        let settings = GroupSettings::new(1, EventTimeRules::default());
        let mut state = GroupState::new(GroupId(0));
        let commands = [
            Command::Configure(settings),
            Command::IdentifyLog { log: LOG },
            Command::SetCampaign(terms(1, 0)),
            Command::PlanTerms(terms(10, 3_000)),
        ];
        for (index, command) in (1..).zip(&commands) {
            state.apply(index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap();
        }
        let mut replay = Replay::begin(state, settings, FIRST_INDEX, exported).unwrap();
        replay.count_log(LOG, &decision()).unwrap();
        replay
    }

    fn click(click_id: u64, after_ms: u64) -> Click {
        let (event_time_ms, ingest_time_ms) = (BEGIN_MS + after_ms, BEGIN_MS + after_ms);
        Click { click_id, campaign_id: 7, ad_id: 9, event_time_ms, ingest_time_ms, ..Click::default() }
    }

    /// Counts the clicks, and returns the records that are published.
    fn publish(replay: &mut Replay, clicks: impl Iterator<Item = Click>) -> Vec<OutRecord> {
        let (mut until_ms, mut records) = (0, Vec::new());
        for (offset, click) in (0..).zip(clicks) {
            let arrival_ms = click.ingest_time_ms;
            if arrival_ms >= until_ms {
                records.extend(replay.end_round().unwrap());
                until_ms = replay.begin_round(arrival_ms).unwrap();
            }
            let shard = Partitioner::new(1).shard(7, ClickId(click.click_id));
            replay.take(shard, LogRecord { offset, arrival_ms, value: &encode_record(&[click]) }).unwrap();
        }
        records.extend(replay.end_round().unwrap());
        records
    }

    /// Counts clicks, each an id and the milliseconds after the begin. Returns the rows that are published.
    fn count(replay: &mut Replay, clicks: &[(u64, u64)]) -> Vec<WindowCount> {
        let records = publish(replay, clicks.iter().map(|&(click_id, after_ms)| click(click_id, after_ms)));
        records.iter().map(|record| WindowCount::decode(record.value.as_slice()).unwrap()).collect()
    }

    fn spend(replay: Replay) -> (i64, u64) {
        let (_, state) = replay.finish().unwrap();
        assert!(state.nodes().is_empty() && state.shards().values().all(|shard| shard.owner.is_none()));
        assert!(state.first_planned_ms().is_none());
        let campaign = state.campaign(7).unwrap();
        (campaign.spend_micros, campaign.revision)
    }

    #[test]
    fn each_click_is_charged_once_at_the_price_of_its_time_also_across_topics() {
        let mut replay = replay(Exported::default());
        count(&mut replay, &[(1, 1_000), (2, 2_999), (1, 2_999), (3, 3_000)]);
        replay.count_log(LogId([2; 16]), &decision()).unwrap();
        count(&mut replay, &[(3, 4_000), (4, 4_000)]);
        let (spent, revision) = spend(replay);
        assert_eq!(spent, 1 + 1 + 10 + 10);
        assert!(revision > FIRST_INDEX, "planned terms get a revision above those of the lost cluster");
    }

    #[test]
    fn terms_of_a_newer_database_keep_their_revisions_and_a_cancelled_plan_stays_so() {
        let later = |revision, terms| ExportedRevision {
            revision,
            terms,
            delivery: None,
            texts: Vec::new(),
            is_stopped: false,
        };
        let terms = VecDeque::from([later(50, terms(100, 2_000)), later(60, terms(1_000, 9_000))]);
        let mut replay = replay(Exported { terms, terms_complete_to_ms: BEGIN_MS + 9_500, ..Exported::default() });
        count(&mut replay, &[(1, 1_000), (2, 2_000), (3, 4_000)]);
        assert_eq!(spend(replay), (1 + 100 + 100, 60));
    }

    #[test]
    fn the_journal_brings_back_terms_pauses_plans_and_ads() {
        let other = |price_micros, after_ms| CampaignTerms { campaign_id: 8, ..terms(price_micros, after_ms) };
        let set = |campaign_id, state| Command::SetCampaignState { campaign_id, state, author: None };
        let pause = |is_operator| {
            let author = StateAuthor { name: "ann".to_owned(), is_operator, at_ms: BEGIN_MS };
            Command::SetCampaignState { campaign_id: 7, state: CampaignState::Paused, author: Some(author) }
        };
        let later = [
            Command::TermsExported { through_revision: 1 },
            set(7, CampaignState::Paused),
            Command::CancelTerms(PlannedTerms { campaign_id: 7, effective_from_ms: BEGIN_MS + 3_000 }),
            Command::SetCampaign(terms(100, 2_000)),
            Command::SetCampaign(other(5, 2_500)),
            Command::SetAds {
                ads: vec![AdEntry { ad_id: 9, campaign_id: 8, expected_revision: None }],
                handovers: vec![clicktally_proto::command::AdMove { ad_id: 9, at_ms: BEGIN_MS, from: 7 }],
                moves: Vec::new(),
            },
            Command::SetAds {
                ads: vec![AdEntry { ad_id: 9, campaign_id: 8, expected_revision: None }],
                handovers: Vec::new(),
                moves: Vec::new(),
            },
            set(7, CampaignState::Active),
            set(8, CampaignState::Archived),
            pause(false),
            pause(true),
            Command::PlanTerms(terms(1_000, 60_000)),
        ];
        let mut lost = replay(Exported::default()).state;
        let (mut written, mut journal) = (Written::default(), ExportedCatalogue::default());
        for (index, command) in (50..).zip(&later) {
            lost.apply(index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap();
            let news = written.news(&lost);
            written.take(news).into_iter().for_each(|change| journal.apply(change));
            assert!(written.is_current(&lost));
        }
        let terms = journal.terms.range(50..).map(|(_, later)| later.clone()).collect();
        let mut replay = replay(Exported { terms, journal: Some(journal), ..Exported::default() });
        count(&mut replay, &[(1, 1_000), (2, 2_000), (3, 4_000)]);
        let (_, restored) = replay.finish().unwrap();
        assert_eq!(CatalogueView::of(&restored), CatalogueView::of(&lost));
        assert_eq!(restored.campaign(7).unwrap().spend_micros, 1 + 100 + 100);
    }

    #[test]
    fn a_stop_that_gives_clicks_away_outlasts_what_the_journal_says_of_its_campaign() {
        let author = |is_operator| StateAuthor { name: "ann".to_owned(), is_operator, at_ms: BEGIN_MS };
        // The second journal is older than the pause.
        for (state, restored) in
            [(CampaignState::Archived, CampaignState::Archived), (CampaignState::Active, CampaignState::Paused)]
        {
            let mut journal = ExportedCatalogue::default();
            journal.states.insert(7, state);
            journal.authors.extend((state == restored).then(|| (7, author(true))));
            let mut replay = replay(Exported { journal: Some(journal), ..Exported::default() });
            let backup = [
                Command::KeepAccounts { at_ms: BEGIN_MS, free_after_stop_ms: Some(100) },
                Command::SetCampaignState { campaign_id: 7, state: CampaignState::Paused, author: Some(author(false)) },
                Command::EnactStop(PlannedTerms { campaign_id: 7, effective_from_ms: BEGIN_MS + 100 }),
            ];
            backup.iter().for_each(|command| replay.apply(command).unwrap());
            let revision = replay.state.campaign(7).unwrap().revision;
            count(&mut replay, &[(1, 1_000), (2, 2_000)]);
            let (_, state) = replay.finish().unwrap();
            let campaign = state.campaign(7).unwrap();
            assert_eq!((campaign.revision, state.spent_micros(campaign)), (revision, 0));
            assert_eq!(state.campaign_state(7), restored);
        }
    }

    #[test]
    fn rows_that_are_final_in_the_database_are_not_published_again() {
        let second = Minute::of(BEGIN_MS + 60_000);
        let mut replay = replay(Exported { rows_complete_before: second, ..Exported::default() });
        let rows = count(&mut replay, &[(1, 1_000), (2, 61_000), (3, 200_000)]);
        let rows: Vec<_> =
            rows.iter().map(|row| (Minute(row.minute), row.clicks, row.revision > FIRST_INDEX)).collect();
        assert_eq!(rows, [(second, 1, true)]);
    }

    #[test]
    fn blocks_bring_the_writer_the_same_final_rows_and_no_others() {
        let [(_, of_rows), (records, of_blocks)] = [false, true].map(|is_on| {
            let mut replay = replay(Exported::default());
            replay.apply(&Command::PublishBlocks { is_on }).unwrap();
            let first_minute = (0..=BLOCK_CELLS_MAX as u64).map(|number| {
                let TextId { id: ad_id, text: ad_text } = TextId::of(format!("ad_{number}")).unwrap();
                let (user_id, country) = (format!("user {number}"), "DE".to_owned());
                Click { ad_id, ad_text, user_id, country, cost_per_click_micros: 5, ..click(10 + number, 1_000) }
            });
            // The minute of click 1 fires, and does not become final.
            let records = publish(&mut replay, first_minute.chain([click(1, 600_000), click(2, 1_200_000)]));
            let mut rows = WindowRows::default();
            (0..).zip(&records).for_each(|(offset, record)| rows.take(record.topic, 0, offset, &record.value));
            assert_eq!(replay.finish().unwrap().1.publishes_blocks(), is_on, "a restore keeps the form");
            (records, rows.windows.into_values().collect::<Vec<_>>())
        });
        let (finals, others): (Vec<_>, Vec<_>) = of_rows.into_iter().partition(|row| row.state() == WindowState::Final);
        assert_eq!((finals.len(), others.len()), (BLOCK_CELLS_MAX + 1, 1));
        assert!(finals.iter().all(|row| row.ad_text.starts_with("ad_") && row.spend_micros == 1));
        assert!(of_blocks == finals, "the rows differ");
        assert!(records.len() == 2 && records[0].key != records[1].key, "compaction keeps both blocks");
    }
}
