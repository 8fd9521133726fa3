//! Logs on disk hold these bytes, and newer builds replay them. If this test fails, a command has changed its meaning:
//! append a variant instead. The bytes after each version and checksum are bincode's, as its specification defines
//! them.

use crate::account::{
    Amounts, BilledDay, BilledDays, CampaignBills, DailyBudget, HandOver, LateCharge, Line, LineTerms, Run,
};
use crate::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use crate::codec;
use crate::command::{
    AdEntry, AdMove, AdoptLog, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, Decision, DeliveredTerms, FinalBill,
    GroupSettings, ImportedSpend, KeepTexts, NightlyCredit, NodeRecord, PlanMove, PlannedTerms, ShardCheckpoint,
    SkipOffsets, StateAuthor, TermsFields,
};
use crate::counts::cell_block::CellBlock;
use crate::counts::cell_counts::{CellDelta, CellId, CellKey, Counts};
use crate::counts::dimensions::Dimensions;
use crate::counts::user_sketch::UserSketch;
use crate::counts::window_cells::WindowCells;
use crate::delivery::{CampaignState, Delivery, LocalTime, Pacing, WeekHours};
use crate::event_time::{EventTimeRules, Minute};
use crate::identity::cluster_id::ClusterId;
use crate::identity::id_text::{TextId, TextSpan};
use crate::identity::ids::ClickId;
use crate::identity::log_id::LogId;
use crate::identity::seen_ids::SeenBlock;
use crate::identity::shard_key::{Place, ShardId};
use crate::judged_clicks::{JudgedCell, JudgedClick, JudgedClicks};
use crate::lease::{DrawLease, LeaseCharge, LeaseId, LeaseToken, SettleLease};
use crate::money::Currency;
use crate::region::{Heartbeat, HeartbeatRun, LateClicks};
use crate::signed_price::{SignedCell, SignedClicks, SignedPrice};
use crate::verdict::VerdictTier;

fn checkpoint() -> Checkpoint {
    let key = CellKey::plain(Minute(29_453_734), 7, 42);
    let counts = Counts { clicks: 2, invalid_clicks: 1, users: UserSketch::default(), ..Counts::default() };
    let mut places = [1 << 63 | 3, 1 << 63 | 19].map(|id| Place::of(ClickId(id)));
    Checkpoint {
        shard: ShardId(3),
        epoch: Epoch(5),
        from: 100,
        to: 104,
        watermark_ms: 1_767_224_040_000,
        complete_to_ms: 1_767_224_041_000,
        outcomes: OutcomeCounts { read: 4, counted: 2, invalid: 1, late: 1, ..OutcomeCounts::default() },
        cells: CellBlock::pack(&mut [CellDelta { key, counts }]),
        seen: vec![SeenBlock::pack(Minute(29_453_734), &mut places)],
    }
}

/// Numbers that are only read. Their commands are written under another number.
const CONVERTED: [u8; 9] = [4, 17, 18, 26, 27, 28, 30, 37, 46];

fn lone(one: ShardCheckpoint) -> Command {
    Command::LoneCheckpoint(Box::new(one))
}

/// The stored bytes of each number, in order, with the command that they mean.
fn commands() -> Vec<(Command, &'static str)> {
    let terms = CampaignTerms {
        campaign_id: 7,
        advertiser_id: 9,
        name: "spring".to_owned(),
        currency: Currency::USD,
        cost_per_click_micros: 250_000,
        budget_micros: -1,
        tolerance_micros: 0,
        effective_from_ms: 1_767_224_040_000,
        expected_revision: Some(3),
    };
    let delivery = Delivery {
        local_time: LocalTime::new("UTC".to_owned(), vec![(Minute(0), 0), (Minute(300), -60)]).unwrap(),
        begins_ms: 5,
        ends_ms: 300,
        hours: WeekHours::of_days([1, 2, 3, 4, 5, 6, 7]),
        daily_budget_micros: Some(100),
        pacing: Pacing::Curve([9; 24]),
    };
    let delivered = Box::new(DeliveredTerms { terms: terms.clone(), delivery });
    let plan = PlannedTerms { campaign_id: 7, effective_from_ms: terms.effective_from_ms };
    let log_now_ms = terms.effective_from_ms;
    let draw = DrawLease { campaign_id: 7, amount_micros: 100, life_ms: 30_000, key: 10, secret: 9, log_now_ms };
    let lease = LeaseToken { campaign_id: 7, id: LeaseId { ends_s: 5, granted_at: 42 }, secret: 9 };
    let settlement = SettleLease { lease, used_micros: 3, log_now_ms };
    let record = NodeRecord { node: 2, http_address: "a:1".into(), peer_address: "b:2".into(), can_aggregate: true };
    let assignment = AssignShard { shard: ShardId(3), owner: Some(2), expected_epoch: Epoch(5) };
    let planned_move = PlanMove { shard: ShardId(3), heir: None, expected_epoch: Epoch(5) };
    let decision = Decision { by: "eve".into(), reason: "disk".into(), at_ms: 300 };
    let skip = SkipOffsets {
        shard: ShardId(3),
        to: 9,
        expected_epoch: Epoch(5),
        expected_offset: 4,
        decision: decision.clone(),
    };
    let adoption = AdoptLog { log: LogId(*b"fedcba9876543210"), expected: LogId(*b"0123456789abcdef"), decision };
    let dimensions = Dimensions::of([b"mobile", b"US", b"CA", b"banner"]);
    let key = CellKey { minute: Minute(29_453_734), id: CellId { campaign_id: 7, ad_id: 42, dimensions } };
    let cells = CellBlock::pack(&mut [CellDelta { key, counts: Counts { clicks: 1, ..Counts::default() } }]);
    let detailed = Checkpoint { cells, seen: Vec::new(), ..checkpoint() };
    let empty = Checkpoint { cells: CellBlock::pack(&mut []), seen: Vec::new(), ..checkpoint() };
    let (charge, price) = (LeaseCharge { lease, clicks: 300 }, SignedPrice::of_micros(420_000).unwrap());
    let cell = SignedCell { minute: Minute(29_453_734), cell: 1, price, clicks: 300 };
    let signed = SignedClicks { cells: vec![cell], charges: vec![(charge, price)] };
    let judged = JudgedClick {
        click_id: ClickId(300),
        campaign_id: 7,
        minute: Minute(29_453_734),
        shard: ShardId(3),
        offset: 42,
        is_valid: false,
        tier: VerdictTier::Review,
        decided_at_ms: 300,
    };
    let judged = JudgedClicks {
        topic: Some(LogId(*b"0123456789abcdef")),
        partition: 2,
        from: 4,
        to: 9,
        raw_topic: None,
        clicks: vec![judged],
    };
    let compact = Checkpoint { cells: CellBlock::pack_compactly(&windows_of_texts()), ..empty.clone() };
    let texts = KeepTexts { span: Some(TextSpan(300)), texts: [TextId::of("ad_456").unwrap()][..].into() };
    let mut nightly = judged.clone();
    nightly.clicks[0].tier = VerdictTier::Nightly;
    let newest = Heartbeat {
        region: "us".to_owned(),
        number: 1,
        groups: 4,
        settings: "k".to_owned(),
        topic: 9,
        written_ms: 6,
        previous_ms: 5,
        complete_to_ms: 3,
        clicks: 7,
    };
    let heartbeats = vec![HeartbeatRun { previous_ms: 1, first_ms: 2, arrived_ms: 8, newest }];
    let signed_price = Some(price);
    let late = LateCharge { campaign_id: 7, minute: Minute(2), ad_id: 42, signed_price, clicks: 3, offset: 101 };
    let cell = JudgedCell { ad_id: 42, dimensions: Dimensions::NONE, signed_price, is_late: true };
    let judged_cells = nightly.clone();
    vec![
        (
            Command::Configure(GroupSettings::new(1, EventTimeRules::default())),
            "0001fb8813fca0bb0d00fcc0270900fce0930400fc00000080",
        ),
        (Command::RegisterNode(record), "010203613a3103623a3201"),
        (Command::RemoveNode(2), "0202"),
        (Command::AssignShard(assignment), "0303010205"),
        (
            Command::lone(checkpoint()),
            "0403056468fd40dac2769b010000fd28dec2769b010000040200010100000fa6db850e010e2a000200010100010001fca66dc1010d01008080808080808080800101",
        ),
        (Command::SetCampaign(terms.clone()), "05070906737072696e6703555344fc20a107000100fd40dac2769b0100000103"),
        (Command::SinkProgress { published_revision: 300 }, "06fb2c01"),
        (Command::LeaseWorker { node: 2, incarnation: 70_000 }, "0702fc70110100"),
        (Command::PlanMove(planned_move), "08030005"),
        (Command::SetDraining { node: 2, is_draining: true }, "090201"),
        (Command::AnnounceLevel { node: 2, level: 2 }, "0a0202"),
        (Command::TermsExported { through_revision: 300 }, "0bfb2c01"),
        (Command::IdentifyLog { log: LogId(*b"0123456789abcdef") }, "0c30313233343536373839616263646566"),
        (Command::SkipOffsets(skip), "0d0309050403657665046469736bfb2c01"),
        (
            Command::AdoptLog(adoption),
            "0e666564636261393837363534333231303031323334353637383961626364656603657665046469736bfb2c01",
        ),
        (Command::FoundCluster { cluster: ClusterId(*b"0123456789abcdef") }, "0f30313233343536373839616263646566"),
        (Command::KeepTexts(texts), "1001fb2c0101fdd6d714b2ba7b7b460661645f343536"),
        (
            Command::SetAds {
                ads: vec![AdEntry { ad_id: 42, campaign_id: 7, expected_revision: Some(3) }],
                handovers: Vec::new(),
                moves: Vec::new(),
            },
            "11012a070103",
        ),
        (
            Command::lone(detailed),
            "1203056468fd40dac2769b010000fd28dec2769b0100000402000101000014a6db850e010e2a02c2b8e527010001000100010000",
        ),
        (Command::PlanTerms(terms.clone()), "13070906737072696e6703555344fc20a107000100fd40dac2769b0100000103"),
        (Command::CancelTerms(plan), "1407fd40dac2769b010000"),
        (Command::EnactTerms(plan), "1507fd40dac2769b010000"),
        (Command::DrawLease(draw), "1607c8fb30750a09fd40dac2769b010000"),
        (Command::SettleLease(settlement), "1707052a0906fd40dac2769b010000"),
        (
            Command::SetDelivery(delivered.clone()),
            "18070906737072696e6703555344fc20a107000100fd40dac2769b010000010303555443020000fb2c017705fb2c010102030405060701c802090909090909090909090909090909090909090909090909",
        ),
        (
            Command::PlanDelivery(delivered),
            "19070906737072696e6703555344fc20a107000100fd40dac2769b010000010303555443020000fb2c017705fb2c010102030405060701c802090909090909090909090909090909090909090909090909",
        ),
        (
            lone(ShardCheckpoint { charges: vec![charge], ..empty.clone().into() }),
            "1a03056468fd40dac2769b010000fd28dec2769b0100000402000101000000000107052a09fb2c01",
        ),
        (
            Command::JudgeClicks { judged: judged.clone(), prices: Vec::new(), judged_max: None },
            "1b01303132333435363738396162636465660204090001fb2c0107fca66dc101032a0002fb2c01",
        ),
        (
            lone(ShardCheckpoint { signed: signed.clone(), ..empty.into() }),
            "1c03056468fd40dac2769b010000fd28dec2769b010000040200010100000000\
             0001fca66dc101012afb2c010107052a09fb2c012a",
        ),
        (
            Command::JudgeClicks { judged: judged.clone(), prices: vec![Some(price)], judged_max: None },
            "1d01303132333435363738396162636465660204090001fb2c0107fca66dc101032a0002fb2c0101012a",
        ),
        (
            lone(ShardCheckpoint { charges: vec![charge], signed, ..compact.into() }),
            "1e03056468fd40dac2769b010000fd28dec2769b0100000402000101000040\
             0000010ed6afd390abf7debd46a6db850e010003c2b8e527010001000100010001\
             010003c2b8e527010001000100010001010003c2b8e5270100010001000100\
             000107052a09fb2c0101fca66dc101012afb2c010107052a09fb2c012a",
        ),
        (Command::SetCampaignState { campaign_id: 7, state: CampaignState::Archived, author: None }, "1f0702"),
        (Command::DrawLeaseOnce(draw), "2007c8fb30750a09fd40dac2769b010000"),
        (
            Command::JudgeClicks { judged: nightly, prices: vec![Some(price)], judged_max: Some(300) },
            "2101303132333435363738396162636465660204090001fb2c0107fca66dc101032a0003fb2c0101012afb2c01",
        ),
        (Command::ExpectRegions { node: 2, secondaries: ["us".to_owned()].into() }, "220201027573"),
        (
            lone(ShardCheckpoint {
                heartbeats,
                late: vec![LateClicks { campaign_id: 7, minute: Minute(2), clicks: 3 }],
                ..checkpoint().into()
            }),
            "2303056468fd40dac2769b010000fd28dec2769b010000040200010100000fa6db850e010e2a000200010100010001fca66dc1010d01008080808080808080800101\
             000000010102080275730104016b090605030701070203",
        ),
        (
            Command::SetCampaignState {
                campaign_id: 7,
                state: CampaignState::Paused,
                author: Some(StateAuthor { name: "ann".to_owned(), is_operator: true, at_ms: 300 }),
            },
            "24070103616e6e01fb2c01",
        ),
        (
            Command::SetBilled { expected_revision: 9, amounts: vec![(7, 100), (8, 0)], credits: Vec::new() },
            "25090207c80800",
        ),
        (Command::PublishBlocks { is_on: true }, "2601"),
        (
            Command::SetBilled {
                expected_revision: 9,
                amounts: vec![(7, 100)],
                credits: vec![(8, NightlyCredit { clicks: -1, micros: -5, before: Minute(3), version: 2 })],
            },
            "27090107c8010801090304",
        ),
        (Command::KeepAccounts { at_ms: 300, free_after_stop_ms: Some(9) }, "28fb2c010109"),
        (Command::EnactStop(PlannedTerms { campaign_id: 7, effective_from_ms: 9 }), "290709"),
        (
            Command::SetFinalBills {
                expected_revision: 9,
                open_day: 3,
                bills: vec![(
                    7,
                    FinalBill { closed_micros: 1, open_credit_micros: -1, total_micros: 2, given_away_micros: 3 },
                )],
                at_ms: 5,
            },
            "2a090301070201040605",
        ),
        (
            Command::plan(CampaignTerms::plain(7, 1, 2), None, Some(TermsFields::of(|name| name == "budget"))),
            "2b0701000355534402040000000004",
        ),
        (
            Command::RestoreTerms { terms: Box::new(CampaignTerms::plain(7, 1, 2)), delivery: None, is_stopped: true },
            "2c0701000355534402040000000001",
        ),
        (Command::RestoreState { campaign_id: 7, state: CampaignState::Paused, author: None }, "2d070100"),
        (
            Command::SetAds {
                ads: vec![AdEntry { ad_id: 42, campaign_id: 7, expected_revision: None }],
                handovers: vec![AdMove { ad_id: 42, at_ms: 5, from: 6 }],
                moves: Vec::new(),
            },
            "2e012a0700012a0506",
        ),
        (
            Command::Checkpoints(vec![ShardCheckpoint::from(checkpoint()).into()]),
            "2f0103056468fd40dac2769b010000fd28dec2769b010000040200010100000fa6db850e010e2a000200010100010001fca66dc1010d01008080808080808080800101\
             0000000000",
        ),
        (
            Command::SetAds {
                ads: vec![AdEntry { ad_id: 42, campaign_id: 7, expected_revision: None }],
                handovers: Vec::new(),
                moves: vec![AdMove { ad_id: 42, at_ms: 5, from: 6 }],
            },
            "30012a070000012a0506",
        ),
        (Command::FollowFlights, "31"),
        (
            Command::SetImported {
                expected_revision: 9,
                spends: vec![(
                    7,
                    ImportedSpend { open_micros: 3, local_days: vec![(crate::delivery::LocalDay(5), 2)] },
                )],
            },
            "3209010706010504",
        ),
        (Command::RewindTime { now_ms: 5 }, "3305"),
        (
            Command::Checkpoints(vec![ShardCheckpoint { late_charges: vec![late], ..checkpoint().into() }.into()]),
            "340103056468fd40dac2769b010000fd28dec2769b010000040200010100000fa6db850e010e2a000200010100010001fca66dc1010d01008080808080808080800101\
             0000000000010107022a012a0365",
        ),
        (
            Command::HandOver(Box::new(hand_over())),
            "35090604010501010101010101010101010101010101010107020406080a010501b40105022801032a14003c0828010501b40105022801032a14003c08",
        ),
        (
            Command::JudgeCells { judged: judged_cells, cells: vec![cell], judged_max: 300 },
            "3601303132333435363738396162636465660204090001fb2c0107fca66dc101032a0003fb2c01012a00012a01fb2c01",
        ),
    ]
}

fn hand_over() -> HandOver {
    let daily = Some(DailyBudget { day: crate::delivery::LocalDay(5), midnight: Minute(2), budget_micros: 20 });
    let terms = LineTerms { from_ms: 1, budget_micros: 90, daily };
    let line = Line { day: 5, terms, runs: vec![Run::of(Minute(3), 42, 10, 3)], free_micros: 4 };
    let total =
        Amounts { billed_micros: 1, gross_micros: 2, late_micros: 3, given_back_micros: 4, given_back_clicks: 5 };
    let days = BilledDays { open_day: 6, first_day: 4, days: vec![BilledDay { day: 5, read_to: Some([1; 16]) }] };
    let bills = vec![(7, CampaignBills { total, billed: vec![(line.clone(), 20)], imported: vec![line] })];
    HandOver { expected_revision: 9, days, bills }
}

/// Three minutes with the same ad, so that a compact block has a dictionary.
fn windows_of_texts() -> Vec<WindowCells> {
    let dimensions = Dimensions::of([b"mobile", b"US", b"CA", b"banner"]);
    let id = CellId { campaign_id: 7, ad_id: TextId::of("ad_456").unwrap().id, dimensions };
    let window = |minute| {
        let mut window = WindowCells::new(Minute(minute));
        window.push(id, Counts { clicks: 1, ..Counts::default() });
        window
    };
    (29_453_734..29_453_737).map(window).collect()
}

#[test]
fn commands_are_written_and_read_as_they_ever_were() {
    for (number, (command, golden)) in (0..).zip(commands()) {
        let frame = codec::encode(&command).unwrap();
        if !CONVERTED.contains(&number) {
            assert_eq!(hex::encode(&frame[5..]), golden, "{command:?}");
        }
        // As version 1 of the codec framed it.
        let payload = hex::decode(golden).unwrap();
        assert_eq!(payload[0], number);
        let version_1 = [&[1][..], &crc32fast::hash(&payload).to_le_bytes(), &payload].concat();
        assert_eq!(codec::decode::<Command>(&version_1).unwrap(), command);
        assert_eq!(codec::decode::<Command>(&frame).unwrap(), command);
    }
}

#[test]
fn every_command_has_golden_bytes_and_the_newest_has_the_level_of_this_build() {
    let error = codec::decode::<Command>(&codec::encode(&commands().len()).unwrap()).unwrap_err().to_string();
    assert!(error.contains("no command has the number"), "add the golden bytes of the new command: {error}");
    let newest = commands().iter().map(|(command, _)| command.level()).max();
    assert_eq!(newest, Some(COMMAND_LEVEL), "COMMAND_LEVEL and the levels in Command::level do not fit");
}

/// A released build accepts every command up to its level, and would exit on one that it does not know.
#[test]
fn a_released_level_gets_no_further_command() {
    let of_level = |level| commands().iter().filter(|(command, _)| command.level() == level).count();
    assert_eq!(of_level(9), 52, "increment COMMAND_LEVEL for a new command");
}
