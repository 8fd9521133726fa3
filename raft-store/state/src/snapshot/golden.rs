//! Golden snapshots: one file for each format that a released build may have left on a disk.
//!
//! A replica that cannot read its own snapshot stops, so every build must read every format from the oldest supported
//! one on. These files fail a build that changes the encoding of a part of the state without a new format.

use std::path::PathBuf;

use clicktally_proto::account::{
    Amounts, BilledDay, BilledDays, CampaignBills, DailyBudget, HandOver, Line, LineTerms, Run, utc_day,
};
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::codec;
use clicktally_proto::command::{
    AdEntry, AdMove, AdoptLog, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, Decision, DeliveredTerms, FinalBill,
    GroupSettings, ImportedSpend, KeepTexts, NightlyCredit, NodeRecord, Outcome, PlanMove, PlannedTerms, SkipOffsets,
    StateAuthor, TermsFields,
};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellId, CellKey, CostSum, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::delivery::{CampaignState, Delivery, LocalDay, LocalTime, Pacing, WeekHours};
use clicktally_proto::event_time::{EventTimeRules, Minute};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::id_text::{TextId, TextSpan};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::{GroupId, Place, ShardId};
use clicktally_proto::judged_clicks::{JudgedClick, JudgedClicks};
use clicktally_proto::lease::{DrawLease, LeaseToken, SettleLease};
use clicktally_proto::money::Currency;
use clicktally_proto::verdict::VerdictTier;

use super::encode::put_state;
use super::format::{FORMAT, FORMAT_MIN, newest_of_level};
use super::{decode, encode};
use crate::group_state::GroupState;

const GROUP: GroupId = GroupId(0);
const SHARD: ShardId = ShardId(0);
const FIRST_MINUTE: u32 = 28_000_000;

/// Each supported format with its file.
const GOLDEN: &[(u16, &[u8])] = &[
    (3, include_bytes!("../../tests/golden/format-3.snapshot")),
    (4, include_bytes!("../../tests/golden/format-4.snapshot")),
    (5, include_bytes!("../../tests/golden/format-5.snapshot")),
    (6, include_bytes!("../../tests/golden/format-6.snapshot")),
    (7, include_bytes!("../../tests/golden/format-7.snapshot")),
    (8, include_bytes!("../../tests/golden/format-8.snapshot")),
    (9, include_bytes!("../../tests/golden/format-9.snapshot")),
];
/// The level that the fixture's node announces. It is not that of this build, which grows with each new command.
const ANNOUNCED: u16 = 2;
/// A build of this level reads every format.
const EVERY_FORMAT: u16 = u16::MAX;

fn file(format: u16) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/format-{format}.snapshot"))
}

fn delivery() -> Delivery {
    Delivery {
        local_time: LocalTime::new("Europe/Zurich".to_owned(), vec![(Minute(0), 60), (Minute(9), 120)]).unwrap(),
        begins_ms: 5,
        ends_ms: u64::MAX,
        hours: WeekHours::ALL,
        daily_budget_micros: Some(900_000_000),
        pacing: Pacing::Curve([7; 24]),
    }
}

fn meta() -> Vec<u8> {
    codec::encode(&(4_u64, 77_u64)).unwrap()
}

/// Applies the commands that between them fill every field of the state.
struct Fixture {
    state: GroupState,
    index: u64,
    offset: u64,
}

impl Fixture {
    fn apply(&mut self, command: &Command) -> Outcome {
        self.index += 1;
        let outcome = self.state.apply(self.index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap();
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{command:?}: {outcome:?}");
        outcome
    }

    fn register(&mut self, node: u64) {
        let (http_address, peer_address) = (format!("10.0.0.{node}:8080"), format!("10.0.0.{node}:8081"));
        self.apply(&Command::RegisterNode(NodeRecord { node, http_address, peer_address, can_aggregate: true }));
        self.apply(&Command::LeaseWorker { node, incarnation: 7 * node });
    }

    fn set_campaign(&mut self, campaign_id: u64, currency: Currency) {
        self.apply(&Command::SetCampaign(CampaignTerms {
            campaign_id,
            advertiser_id: 9,
            name: format!("campaign {campaign_id}"),
            currency,
            cost_per_click_micros: 250_000,
            budget_micros: 1_000_000_000,
            tolerance_micros: 5_000_000,
            effective_from_ms: 1_000,
            expected_revision: None,
        }));
    }

    fn rename_campaign(&mut self, campaign_id: u64) {
        let mut terms = self.state.campaign(campaign_id).unwrap().terms.clone();
        (terms.name, terms.expected_revision) = ("renamed".to_owned(), None);
        self.apply(&Command::SetCampaign(terms));
    }

    /// Moves the watermark of every other shard, because the group's watermark is the minimum over all shards.
    fn idle_checkpoints(&mut self, watermark_ms: u64) {
        for shard in ShardId::of_group(GROUP).filter(|shard| *shard != SHARD) {
            if self.state.shard(shard).is_some_and(|entry| entry.owner.is_none()) {
                self.apply(&Command::AssignShard(AssignShard { shard, owner: Some(2), expected_epoch: Epoch(0) }));
            }
            self.apply(&Command::lone(Checkpoint {
                shard,
                epoch: Epoch(1),
                from: 0,
                to: 0,
                watermark_ms,
                complete_to_ms: watermark_ms,
                outcomes: OutcomeCounts::default(),
                cells: CellBlock::pack(&mut []),
                seen: Vec::new(),
            }));
        }
    }

    /// Starts recording prices, changes a price, and credits a click that was counted after the change.
    fn judge_a_click(&mut self, minute: Minute) {
        let raw_topic = self.state.log_id();
        let topic = Some(LogId(*b"0123456789abcdef"));
        let judged = |from, to, clicks| JudgedClicks { topic, partition: 1, from, to, raw_topic, clicks };
        let unbounded = |judged| Command::JudgeClicks { judged, prices: Vec::new(), judged_max: None };
        self.apply(&unbounded(judged(0, 0, Vec::new())));
        let mut terms = self.state.campaign(3).unwrap().terms.clone();
        terms.cost_per_click_micros += 1;
        self.apply(&Command::SetCampaign(terms));
        self.checkpoint(minute, minute.start_ms());
        let click = JudgedClick {
            click_id: ClickId(77),
            campaign_id: 3,
            minute,
            shard: SHARD,
            offset: self.offset - 1,
            is_valid: false,
            tier: VerdictTier::Review,
            decided_at_ms: 1_000,
        };
        assert_eq!(self.apply(&unbounded(judged(0, 9, vec![click]))), Outcome::Done);
    }

    /// One checkpoint with clicks of both campaigns, some with costs and one invalid.
    fn checkpoint(&mut self, minute: Minute, watermark_ms: u64) {
        self.checkpoint_of(minute, watermark_ms, Dimensions::NONE);
    }

    /// `dimensions`: of the clicks of the last ad.
    fn checkpoint_of(&mut self, minute: Minute, watermark_ms: u64, dimensions: Dimensions) {
        let cell = |campaign_id: u64, ad_id: u64| CellDelta {
            key: CellKey {
                minute,
                id: CellId { campaign_id, ad_id, dimensions: if ad_id == 3 { dimensions } else { Dimensions::NONE } },
            },
            counts: Counts {
                clicks: ad_id,
                invalid_clicks: u64::from(ad_id == 2),
                costs: CostSum { sum_micros: 10 * i64::try_from(ad_id).unwrap(), count: 1 },
                ..Counts::default()
            },
        };
        let mut cells = vec![cell(3, 1), cell(3, 2), cell(5, 3)];
        let (from, to) = (self.offset, self.offset + 7);
        let mut ids: Vec<Place> = (from..to).map(|id| Place::of(ClickId(1 + id))).collect();
        let checkpoint = Checkpoint {
            shard: SHARD,
            epoch: self.state.shard(SHARD).unwrap().epoch,
            from,
            to,
            watermark_ms,
            complete_to_ms: watermark_ms + 5,
            outcomes: OutcomeCounts { read: 7, counted: 6, invalid: 1, ..OutcomeCounts::default() },
            cells: CellBlock::pack(&mut cells),
            seen: vec![SeenBlock::pack(minute, &mut ids)],
        };
        assert_eq!(self.apply(&Command::lone(checkpoint)), Outcome::Done);
        self.offset = to;
    }
}

/// A state with a value in every field that `format` can store.
fn fixture(format: u16) -> GroupState {
    let mut fixture = Fixture { state: GroupState::new(GROUP), index: 0, offset: 0 };
    fixture.apply(&Command::Configure(GroupSettings::new(1, EventTimeRules::default())));
    (1..=3).for_each(|node| fixture.register(node));
    fixture.apply(&Command::AnnounceLevel { node: 1, level: ANNOUNCED });
    fixture.apply(&Command::SetDraining { node: 3, is_draining: true });
    fixture.apply(&Command::AssignShard(AssignShard { shard: SHARD, owner: Some(1), expected_epoch: Epoch(0) }));
    fixture.apply(&Command::PlanMove(PlanMove { shard: SHARD, heir: Some(2), expected_epoch: Epoch(1) }));
    fixture.set_campaign(3, Currency::USD);
    fixture.set_campaign(5, Currency::USD);
    if format >= 4 {
        fixture.apply(&Command::TermsExported { through_revision: 1 });
        fixture.rename_campaign(5);
        let terms = fixture.state.campaign(5).unwrap().terms.clone();
        let planned = CampaignTerms { effective_from_ms: 9_000, ..terms.clone() };
        let delivery = delivery();
        fixture.apply(&Command::PlanDelivery(Box::new(DeliveredTerms { terms: planned, delivery: delivery.clone() })));
        let named = CampaignTerms { name: "delivered".to_owned(), ..terms.clone() };
        fixture.apply(&Command::SetDelivery(Box::new(DeliveredTerms { terms: named, delivery })));
        fixture.apply(&Command::SetCampaign(terms));
        fixture.apply(&Command::IdentifyLog { log: LogId(*b"fedcba9876543210") });
        fixture.apply(&Command::FoundCluster { cluster: ClusterId(*b"fedcba9876543210") });
        let ad = |ad_id| AdEntry { ad_id, campaign_id: 3, expected_revision: Some(0) };
        fixture.apply(&Command::SetAds { ads: vec![ad(1), ad(700)], handovers: Vec::new(), moves: Vec::new() });
        for span in [None, Some(TextSpan::of(Minute(FIRST_MINUTE + 20)))] {
            let texts = [TextId::of("ad_456").unwrap(), TextId::of("é").unwrap()][..].into();
            fixture.apply(&Command::KeepTexts(KeepTexts { span, texts }));
        }
    }
    // The first minute becomes final, the second is corrected, and the third stays open.
    let minute = |number: u32| Minute(FIRST_MINUTE + number);
    let final_ms = minute(0).end_ms() + EventTimeRules::default().allowed_lateness_ms;
    fixture.checkpoint(minute(0), minute(0).start_ms());
    fixture.idle_checkpoints(minute(0).end_ms());
    fixture.checkpoint(minute(0), minute(1).end_ms());
    fixture.idle_checkpoints(final_ms);
    fixture.checkpoint(minute(1), final_ms);
    fixture.checkpoint(minute(1), final_ms);
    let published_revision = fixture.state.newest_revision() - 1;
    fixture.apply(&Command::SinkProgress { published_revision });
    fixture.checkpoint(minute(20), final_ms + 1);
    if format >= 4 {
        let (shard, expected_epoch, expected_offset) = (ShardId(5), Epoch(1), 0);
        let decision = Decision { by: "an operator".to_owned(), reason: "a damaged disk".to_owned(), at_ms: 1_000 };
        let skip = SkipOffsets { shard, to: 4, expected_epoch, expected_offset, decision: decision.clone() };
        fixture.apply(&Command::SkipOffsets(skip));
        let (expected, log) = (LogId(*b"fedcba9876543210"), LogId(*b"0123456789abcdef"));
        fixture.apply(&Command::AdoptLog(AdoptLog { log, expected, decision }));
        fixture.offset = 0;
        let dimensions = Dimensions::of([b"mobile", b"US", b"CA", b"banner"]);
        fixture.checkpoint_of(minute(20), final_ms + 2, dimensions);
        let log_now_ms = fixture.state.complete_to_ms();
        let draw = DrawLease { campaign_id: 5, amount_micros: 70, life_ms: 120_000, key: 77, secret: 9, log_now_ms };
        let Outcome::LeaseDrawn { lease: id, secret } = fixture.apply(&Command::DrawLease(draw)) else {
            panic!("no lease")
        };
        let lease = LeaseToken { campaign_id: 5, id, secret };
        fixture.apply(&Command::SettleLease(SettleLease { lease, used_micros: 30, log_now_ms }));
        fixture.judge_a_click(minute(20));
    }
    if format >= 5 {
        let log_now_ms = fixture.state.complete_to_ms();
        let draw = DrawLease { campaign_id: 3, amount_micros: 70, life_ms: 1_000, key: 78, secret: 9, log_now_ms };
        fixture.apply(&Command::DrawLeaseOnce(draw));
        fixture.apply(&Command::SetCampaignState { campaign_id: 3, state: CampaignState::Paused, author: None });
        let (topic, raw_topic) = (Some(LogId(*b"0123456789abcdef")), fixture.state.log_id());
        let judged = JudgedClicks { topic, partition: 1, from: 9, to: 10, raw_topic, clicks: Vec::new() };
        fixture.apply(&Command::JudgeClicks { judged, prices: Vec::new(), judged_max: Some(2_000_000) });
    }
    if format >= 6 {
        let author = StateAuthor { name: "an operator".to_owned(), is_operator: true, at_ms: 1_000 };
        fixture.apply(&Command::SetCampaignState {
            campaign_id: 3,
            state: CampaignState::Paused,
            author: Some(author),
        });
        fixture.apply(&Command::SetBilled { expected_revision: 0, amounts: vec![(5, 750_000)], credits: Vec::new() });
    }
    if format >= 7 {
        let moved = AdEntry { ad_id: 700, campaign_id: 5, expected_revision: None };
        fixture.apply(&Command::SetAds {
            ads: vec![moved],
            handovers: vec![AdMove { ad_id: 700, at_ms: 1_500, from: 3 }],
            moves: Vec::new(),
        });
        let expected_revision = fixture.state.billed_late_revision();
        let credits = vec![(3, NightlyCredit { clicks: 2, micros: 9, before: Minute(FIRST_MINUTE), version: 4 })];
        fixture.apply(&Command::SetBilled { expected_revision, amounts: Vec::new(), credits });
        fixture.apply(&Command::KeepAccounts { at_ms: 2_000, free_after_stop_ms: Some(1_000) });
        fixture.checkpoint(minute(20), final_ms + 3);
        fixture.apply(&Command::EnactStop(PlannedTerms { campaign_id: 3, effective_from_ms: 3_000 }));
        fixture.checkpoint(minute(20), final_ms + 4);
        fixture.rename_campaign(3);
        let terms = CampaignTerms { effective_from_ms: 9_000, ..CampaignTerms::plain(3, 1, 1) };
        fixture.apply(&Command::plan(terms, None, Some(TermsFields::of(|name| name == "budget"))));
        let bills =
            vec![(5, FinalBill { closed_micros: 1, open_credit_micros: 2, total_micros: 3, given_away_micros: 4 })];
        let expected_revision = fixture.state.billed_late_revision();
        fixture.apply(&Command::SetFinalBills { expected_revision, open_day: 1, bills, at_ms: 0 });
    }
    if format >= 8 {
        let moved = AdEntry { ad_id: 700, campaign_id: 3, expected_revision: None };
        fixture.apply(&Command::SetAds {
            ads: vec![moved],
            handovers: Vec::new(),
            moves: vec![AdMove { ad_id: 700, at_ms: 2_500, from: 5 }],
        });
        fixture.apply(&Command::FollowFlights);
        let spends = vec![(5, ImportedSpend { open_micros: 6, local_days: Vec::new() })];
        fixture.apply(&Command::SetImported { expected_revision: fixture.state.billed_late_revision(), spends });
    }
    if format >= 9 {
        fixture.apply(&Command::HandOver(Box::default()));
        fixture.checkpoint(minute(20), final_ms + 5);
        fixture.rename_campaign(5);
        let (day, run) = (utc_day(minute(0)) - 1, Run::of(Minute(FIRST_MINUTE - 1_440), 700, 10, 3));
        let daily = Some(DailyBudget { day: LocalDay(day), midnight: Minute(1), budget_micros: 20 });
        let terms = LineTerms { from_ms: 1_000, budget_micros: 90, daily };
        let line = Line { day, terms, runs: vec![run], free_micros: 5 };
        let total = Amounts { billed_micros: 20, gross_micros: 35, ..Amounts::default() };
        let bills = vec![(3, CampaignBills { total, billed: vec![(line.clone(), 20)], imported: vec![line] })];
        let days = BilledDays { open_day: 0, first_day: day, days: vec![BilledDay { day, read_to: None }] };
        let expected_revision = fixture.state.bills_revision();
        fixture.apply(&Command::HandOver(Box::new(HandOver { expected_revision, days, bills })));
        fixture.state.marks.note(fixture.index, minute(20), CellId::plain(3, 700), 1, 10);
    }
    fixture.state
}

fn written(state: &GroupState, format: u16) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_state(state, format, Some(&meta()), &mut bytes).unwrap();
    bytes
}

#[test]
fn the_fixture_has_something_in_every_field() {
    let newest = fixture(FORMAT);
    assert!(newest.accounts.all().len() == 2 && !newest.charged_days().is_empty() && !newest.marks().is_empty());
    // The first hand-over drops the figures of level 9.
    let state = fixture(8);
    assert!(state.settings().is_some() && !state.draining().is_empty() && state.nodes().len() == 3);
    assert!(state.shard(SHARD).is_some_and(|shard| shard.heir.is_some() && shard.last_range.is_some()));
    assert!(state.skips(ShardId(5)).is_some_and(|skips| skips.offsets == 4));
    assert!(state.cluster_id().is_some() && state.log_id().is_some() && state.adoptions().len() == 1);
    assert!(state.held().texts.texts == 4 && state.some_ads(0, 9).len() == 2);
    assert!(state.exported_terms() > 0 && state.replaced_terms().len() == 6);
    assert!(
        state.replaced_terms().keys().any(|revision| state.is_stopped(3, *revision)) && state.level_9.all().len() == 2
    );
    assert!(state.planned_terms(5).len() == 1 && state.leased_micros(5) == 30);
    assert!(state.campaign_state(3) == CampaignState::Paused);
    assert!(state.state_author(3).is_some() && state.billed_late_micros(5) > 0);
    assert!(state.notes_prices() && state.given_back(3).clicks == 1 + 2);
    let plan = PlannedTerms { campaign_id: 5, effective_from_ms: 9_000 };
    assert!(state.delivered(5).is_some() && state.planned_delivery(&plan).is_some());
    assert!(state.replaced_terms().keys().any(|revision| state.delivery_of(5, *revision).is_some()));
    assert!(state.campaigns().len() == 2 && !state.seen_blocks(SHARD).is_empty());
    assert!(state.command_level(1) == ANNOUNCED && state.command_level(2) != ANNOUNCED);
    assert!(state.watermark_ms() > 0 && state.published_revision() > 0);
    assert!(state.published_revision() < state.newest_revision(), "something is still to be published");
    let states: Vec<WindowState> = state.windows().values().map(|window| window.state()).collect();
    assert_eq!(states, [WindowState::Final, WindowState::Corrected, WindowState::Unspecified]);
    assert!(state.windows()[&Minute(FIRST_MINUTE)].cells.runs().len() > 1, "a window has several runs");
}

#[test]
fn every_supported_format_has_a_golden_file_that_this_build_reads() {
    let formats: Vec<u16> = GOLDEN.iter().map(|(format, _)| *format).collect();
    let supported: Vec<u16> = (FORMAT_MIN..=FORMAT).collect();
    assert_eq!(
        formats, supported,
        "write the golden file of a new format with `cargo test -p clicktally-state -- --ignored write_the_golden_file`, \
         list it in GOLDEN, and keep the files of the older ones"
    );
    for (format, bytes) in GOLDEN {
        let (found_meta, found) =
            decode(GROUP, &mut &**bytes, EVERY_FORMAT).unwrap_or_else(|error| panic!("format {format}: {error}"));
        assert_eq!(found_meta, meta(), "format {format}");
        found.check().unwrap();
        assert!(found == fixture(*format), "format {format} is read as another state");
    }
}

/// The bytes also depend on the version of zstd in `Cargo.lock`: after an upgrade of zstd alone, write the files again.
#[test]
fn every_written_format_is_as_in_its_golden_file() {
    for (format, golden) in GOLDEN.iter().filter(|(format, _)| *format >= newest_of_level(0)) {
        assert!(
            written(&fixture(*format), *format) == *golden,
            "this build writes other bytes under format {format}: add a format, or undo the change"
        );
    }
}

#[test]
fn the_state_of_every_format_is_written_in_format_8_or_its_own_and_read_back_whole() {
    for (format, _) in GOLDEN {
        // Its nodes have announced old levels, or none.
        let (state, mut bytes) = (fixture(*format), Vec::new());
        encode(&meta(), &state, &mut bytes).unwrap();
        assert_eq!(u16::from_le_bytes([bytes[6], bytes[7]]), 8.max(*format), "format {format}");
        assert!(decode(GROUP, &mut bytes.as_slice(), COMMAND_LEVEL).unwrap().1 == state, "format {format}");
    }
}

#[test]
#[ignore = "writes into the source tree: run it once for each new format"]
#[allow(clippy::disallowed_methods)] // A file of the repository, not of a replica.
fn write_the_golden_file() {
    std::fs::write(file(FORMAT), written(&fixture(FORMAT), FORMAT)).unwrap();
}
