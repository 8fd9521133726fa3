//! Each rule at its threshold, the honest cases beside it, and the bounds. The simulation covers restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::intake::Intake;
use crate::judges::{Judged, Judges};
use crate::lists::{Lists, Range};
use crate::model::Model;
use crate::reason::Reason;
use crate::review::{COUNTERS, DayReview, KeyReview, Packer, rank};
use crate::scorer::Scorer;
use crate::settings::Mode;
use crate::sighting::{SLICES, Sighting, publisher_of};
use crate::tally::{Dimension, NAMES_MAX, OTHER_NAME};

const START_MS: u64 = 1_800_000_000_000;
const MINUTE_MS: u64 = 60_000;
const ALL_MEMORY: usize = 1 << 30;

fn judges() -> Judges {
    let ranges = |range| [Range::parse(range).unwrap()].into_iter().collect();
    let lists = Lists {
        allowed_addresses: ranges("10.9.0.0/16"),
        data_centres: ranges("10.1.0.0/16"),
        relays: ["10.1.1.0/24", "198.51.100.0/24"].into_iter().filter_map(Range::parse).collect(),
        reputations: vec![(81, ranges("10.2.0.0/24")), (80, ranges("10.2.1.0/24"))],
        ..Lists::default()
    };
    Judges { mode: Mode::Enforce, lists: Arc::new(lists), ..Judges::default() }
}

fn numbered(form: impl Fn(u64) -> String) -> impl Fn(u64) -> &'static str {
    move |number| form(number).leak()
}

/// One user clicks a new campaign every `gap_ms`, from the middle of a minute on, unless `change` says otherwise.
fn clicks(count: u64, gap_ms: u64, change: impl Fn(&mut Sighting<'static>, u64)) -> Vec<Sighting<'static>> {
    let click = |number| {
        let time_ms = START_MS + 30_500 + number * gap_ms;
        let mut click = Sighting {
            click_id: number + 1,
            event_time_ms: time_ms,
            ingest_time_ms: time_ms,
            campaign_id: number + 1,
            user_id: "ada",
            ip_address: "10.0.0.1",
            user_agent: "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
            ..Sighting::default()
        };
        change(&mut click, number);
        click
    };
    (0..count).map(click).collect()
}

fn scorer(judges: Judges, clicks_max: usize) -> Scorer {
    Scorer::new(judges, &Vec::from_iter(0..SLICES), START_MS, clicks_max)
}

fn score(judges: Judges, clicks: &[Sighting<'_>]) -> Judged {
    let mut scorer = scorer(judges, 10_000);
    clicks.iter().for_each(|click| scorer.see(click));
    let judged = scorer.advance(u64::MAX);
    assert_eq!(scorer.clicks_held(), 0);
    judged
}

fn review(memory_bytes: usize, clicks: &[Sighting<'_>]) -> Judged {
    let (mut review, mut all) = (DayReview::new(judges(), memory_bytes).with_rows(1), Judged::default());
    while review.needs_pass() {
        clicks.iter().for_each(|click| review.see(click));
        all.append(review.end_pass());
    }
    all.findings.sort();
    let by_key = review_by_key(memory_bytes, clicks);
    assert_eq!((&by_key.findings, by_key.dropped), (&all.findings, all.dropped));
    all
}

fn review_by_key(memory_bytes: usize, clicks: &[Sighting<'_>]) -> Judged {
    let (mut packer, mut popularity, lists) = (Packer::default(), vec![0; COUNTERS], judges().lists);
    let [mut networks, mut subjects]: [BTreeMap<u64, Vec<Vec<u8>>>; 2] = Default::default();
    for click in clicks {
        let packed = packer.pack(click, click.ip_address.parse().ok(), &lists);
        packed.counters.into_iter().flatten().for_each(|counter| popularity[counter] += 1);
        packed.network.into_iter().for_each(|key| networks.entry(key).or_default().push(packed.for_network.to_vec()));
        subjects.entry(packed.subject).or_default().push(packed.for_subject.to_vec());
    }
    let mut all = Judged::default();
    let mut judge = |mut review: KeyReview, keys: BTreeMap<u64, Vec<Vec<u8>>>| {
        for clicks in keys.values() {
            clicks.iter().for_each(|click| review.see(click));
            review.end_key(&mut all);
        }
    };
    judge(KeyReview::of_networks(judges(), memory_bytes, &popularity), networks);
    judge(KeyReview::of_subjects(judges(), memory_bytes), subjects);
    all.findings.sort_by_key(|finding| (finding.click_id, rank(finding.reason)));
    all.findings.dedup_by_key(|finding| finding.click_id);
    all.findings.sort();
    all
}

fn reasons(judged: &Judged) -> Vec<(Reason, usize)> {
    let mut counts = BTreeMap::new();
    judged.findings.iter().for_each(|finding| *counts.entry(finding.reason).or_default() += 1);
    counts.into_iter().collect()
}

fn live(clicks: &[Sighting<'_>]) -> Vec<(Reason, usize)> {
    reasons(&score(judges(), clicks))
}

fn nightly(clicks: &[Sighting<'_>]) -> Vec<(Reason, usize)> {
    reasons(&review(ALL_MEMORY, clicks))
}

#[test]
fn a_live_rule_marks_all_clicks_from_one_above_its_threshold() {
    type Change = fn(&mut Sighting<'static>, u64);
    let rules: [(Reason, u64, u64, Change); 4] = [
        (Reason::Velocity, 100, 500, |_, _| ()),
        (Reason::Burst, 10, 90, |_, _| ()),
        (Reason::Drain, 20, 2_000, |click, _| click.campaign_id = 7),
        (Reason::DataCentre, 7, 5_000, |click, _| click.ip_address = "::ffff:10.1.0.1"),
    ];
    for (reason, threshold, gap_ms, change) in rules {
        assert_eq!(live(&clicks(threshold, gap_ms, change)), []);
        let above = clicks(threshold + 1, gap_ms, change);
        assert_eq!(live(&above), [(reason, above.len())]);
        assert_eq!(nightly(&above), live(&above));
    }
    assert_eq!(live(&clicks(1, 0, |click, _| click.ip_address = "10.2.0.1")), [(Reason::Reputation, 1)]);
    assert_eq!(live(&clicks(1, 0, |click, _| click.ip_address = "10.2.1.1")), []);
}

#[test]
fn a_finding_comes_within_a_second_of_the_watermark() {
    let mut scorer = scorer(judges(), 100);
    clicks(11, 10, |_, _| ()).iter().for_each(|click| scorer.see(click));
    assert_eq!(scorer.advance(START_MS + 30_500).findings, []);
    assert_eq!(scorer.advance(START_MS + 31_000).findings.len(), 11);
}

#[test]
fn geography_never_decides_alone() {
    let from = |ip_address| {
        clicks(3, 1_000, |click, number| {
            (click.country, click.ip_address) = (["DE", "US", "JP"][number as usize], ip_address);
        })
    };
    assert_eq!(live(&from("10.0.0.1")), []);
    assert_eq!(live(&from("10.2.1.1")), [(Reason::Geography, 3)]);
}

#[test]
fn relays_allow_lists_placeholders_and_copies_are_left_alone() {
    assert_eq!(live(&clicks(9, 5_000, |click, _| click.ip_address = "10.1.1.1")), []);
    assert_eq!(live(&clicks(200, 1, |click, _| click.ip_address = "10.9.0.1")), []);
    let address = numbered(|number| format!("10.0.0.{number}"));
    for user_id in ["00000000-0000-0000-0000-000000000000", "NULL"] {
        assert_eq!(live(&clicks(200, 1, |click, n| (click.user_id, click.ip_address) = (user_id, address(n)))), []);
    }
    assert_eq!(live(&clicks(200, 1, |click, _| (click.user_id, click.ip_address) = ("", ""))), []);
    let copies = score(judges(), &clicks(200, 1, |click, _| (click.click_id, click.campaign_id) = (1, 1)));
    assert_eq!((copies.clicks, copies.findings.len()), (1, 0));
}

#[test]
fn the_review_finds_drips_and_rotation_that_no_minute_shows() {
    let address = numbered(|number| format!("10.0.{number}.1"));
    let drip = |count| clicks(count, 20 * MINUTE_MS, |click, _| click.campaign_id = 7);
    let rotation = |count, networks| clicks(count, MINUTE_MS, |click, n| click.ip_address = address(n % networks));
    assert_eq!((live(&drip(21)), live(&rotation(21, 21))), (vec![], vec![]));
    assert_eq!((nightly(&drip(20)), nightly(&drip(21))), (vec![], vec![(Reason::SlowDrip, 21)]));
    assert_eq!((nightly(&rotation(20, 20)), nightly(&rotation(21, 21))), (vec![], vec![(Reason::Rotation, 21)]));
    assert_eq!(nightly(&rotation(42, 21)), [], "a user who returns to networks is on the move");
    assert_eq!(nightly(&clicks(101, MINUTE_MS, |_, _| ())), [(Reason::SlowDrip, 101)]);
    let office = clicks(300, MINUTE_MS, |click, number| (click.user_id, click.campaign_id) = ("", number % 3 + 1));
    assert_eq!(nightly(&office), []);
}

#[test]
fn fresh_users_of_one_network_are_found_unless_their_ad_is_popular_elsewhere() {
    let (user, address) = (numbered(|n| format!("user-{n}")), numbered(|n| format!("11.{}.{}.1", n / 250, n % 250)));
    let day = |is_viral: bool| {
        clicks(1_000, 1_000, |click, number| {
            click.user_id = user(number);
            if number < 51 || is_viral {
                click.campaign_id = 7_000;
            }
            if number >= 51 {
                click.ip_address = address(number);
            }
        })
    };
    assert_eq!(nightly(&day(true)), []);
    assert_eq!(nightly(&day(false)), [(Reason::FreshUsers, 51)]);
    assert_eq!(review(36_000, &day(false)).findings, review(ALL_MEMORY, &day(false)).findings);
}

#[test]
fn a_full_table_drops_the_same_clicks_in_any_order_and_counts_them() {
    let mut flood = clicks(5_000, 1, |_, _| ());
    let mut results = BTreeSet::new();
    for _ in 0..2 {
        let mut scorer = scorer(judges(), 200);
        flood.iter().for_each(|click| scorer.see(click));
        assert!((200..=400).contains(&scorer.clicks_held()));
        let (scored, reviewed) = (scorer.advance(u64::MAX), review(60_000, &flood));
        assert_eq!((scored.clicks, scored.dropped), (200, 4_800));
        assert!(reviewed.clicks < 300 && reviewed.findings.len() as u64 == reviewed.clicks);
        assert_eq!(reviewed.dropped, 2 * (5_000 - reviewed.clicks), "by network and by subject");
        results.insert((scored.findings, reviewed.findings));
        flood.reverse();
    }
    assert_eq!(results.len(), 1);
}

#[test]
fn untimely_clicks_are_judged_by_their_event_times_in_any_order_of_arrival() {
    const ARRIVAL_MS: u64 = START_MS + 15 * MINUTE_MS;
    let judge = |gap_ms, shift_ms: u64, later_ms: u64| {
        let mut scorer = scorer(judges(), 1_000).with_event_time(EventTimeRules::default());
        let mut all = Judged::default();
        for click in clicks(21, gap_ms, |click, _| click.campaign_id = 7).into_iter().rev() {
            let ingest_time_ms = ARRIVAL_MS + later_ms + (21 - click.click_id) * 2_000;
            all.append(scorer.advance(ingest_time_ms - 5_000));
            scorer.see(&Sighting { ingest_time_ms, event_time_ms: click.event_time_ms + shift_ms, ..click });
        }
        all.append(scorer.advance(ARRIVAL_MS + later_ms + 3 * MINUTE_MS));
        assert_eq!((all.clicks + all.uncounted, scorer.clicks_held()), (21, 0));
        (reasons(&all), all.uncounted)
    };
    for shift_ms in [0, 17 * MINUTE_MS] {
        assert_eq!(judge(2_000, shift_ms, 0), (vec![(Reason::Drain, 21)], 0));
    }
    assert_eq!(judge(30_000, 0, 0), (vec![], 0), "a buffered log brings a person's ten minutes at once");
    assert_eq!(judge(2_000, 0, 60 * MINUTE_MS), (vec![], 21), "no budget has paid for these");
}

#[test]
fn a_scorer_takes_the_publisher_and_the_observed_mark_from_the_attributes() {
    let (mut scorer, mut intake) = (scorer(judges(), 10_000), Intake::default());
    for click in clicks(3, 1_000, |_, _| ()) {
        intake.see(&click, r#"{"suspected:denied_user":null,"publisher":"news"}"#, &judges().lists);
    }
    assert_eq!([scorer.take(&mut intake), scorer.take(&mut intake)], [3, 0]);
    let parsed = clicks(3, 1_000, |click, _| (click.publisher, click.suspected) = ("news", Some(Reason::DeniedUser)));
    let judged = scorer.advance(u64::MAX);
    assert!(judged.tallies.iter().any(|tally| tally.name == "news"));
    assert_eq!(judged, score(judges(), &parsed));
}

/// New cookies on five campaigns from one public address, unless `change` says otherwise.
fn visitors(count: u64, gap_ms: u64, change: impl Fn(&mut Sighting<'static>, u64)) -> Vec<Sighting<'static>> {
    let user = numbered(|n| format!("visitor-{n}"));
    clicks(count, gap_ms, |click, n| {
        (click.user_id, click.ip_address, click.campaign_id) = (user(n), "192.0.2.9", n % 5 + 1);
        change(click, n);
    })
}

fn new_agent(click: &mut Sighting<'static>, number: u64) {
    click.user_agent = format!("Mozilla/5.0 Firefox/{}.0", 100 + number % 30).leak();
}

#[test]
fn a_flood_of_one_sender_is_found_whatever_it_changes() {
    let changes: [fn(&mut Sighting<'static>, u64); 5] = [
        |_, _| (),
        new_agent,
        |click, n| click.campaign_id = n + 1,
        |click, n| (click.user_id, click.ip_address) = ("", format!("2001:db8:1:2::{:x}", n + 1).leak()),
        |click, n| {
            (click.user_id, click.ip_address, click.user_agent, click.sender_tag) = ("", "", "", 0x701 + n % 255)
        },
    ];
    for change in changes {
        let flood = visitors(301, 150, change);
        assert_eq!(live(&flood[1..]), []);
        assert_eq!([live(&flood), nightly(&flood)], [[(Reason::AddressVelocity, 301)]; 2]);
    }
    assert_eq!(live(&visitors(600, 1, |click, n| (click.click_id, click.campaign_id) = (n / 2, 1))), [], "copies");
}

#[test]
fn a_slower_sender_or_a_network_is_found_only_if_its_clicks_are_alike() {
    let uniform = |clicks: Vec<Sighting<'static>>| match nightly(&clicks)[..] {
        [] => false,
        ref found => found == [(Reason::UniformTraffic, clicks.len())] || panic!("{found:?}"),
    };
    let (user, address) = (numbered(|n| format!("user-{n}")), numbered(|n| format!("192.0.2.{}", n % 200 + 1)));
    assert!(uniform(visitors(101, 2_900, |_, _| ())) && !uniform(visitors(101, 2_900, new_agent)));
    assert!(uniform(visitors(501, MINUTE_MS, |_, _| ())) && !uniform(visitors(501, MINUTE_MS, new_agent)));
    assert!(!uniform(visitors(501, MINUTE_MS, |click, n| click.user_id = user(n % 400))), "colleagues return");
    let with_neighbour = visitors(102, 2_900, |click, n| {
        if n == 50 {
            new_agent(click, n);
        }
    });
    assert_eq!(nightly(&with_neighbour), [(Reason::UniformTraffic, 101)]);
    let beside_others = |campaigns: u64, of_others: u64| {
        nightly(&visitors(2_000, 3_000, |click, n| {
            new_agent(click, n);
            (click.campaign_id, click.ip_address) =
                if n < 1_001 { (n % campaigns + 1, "192.0.2.9") } else { (n % of_others + 1, "") };
        }))
    };
    assert_eq!(beside_others(5, 100), [(Reason::UniformTraffic, 1_001)]);
    assert_eq!([beside_others(9, 100), beside_others(5, 5)], [[]; 2]);
    let refusing = |click: &mut Sighting<'static>, tag| {
        (click.user_id, click.ip_address, click.user_agent, click.sender_tag) = ("", "", "", tag)
    };
    assert!(uniform(visitors(101, 2_900, |click, _| refusing(click, 0x701))));
    assert!(!uniform(visitors(101, 2_900, |click, n| refusing(click, 0x701 + n % 3))));
    assert!(uniform(visitors(600, 100, |click, n| click.ip_address = address(n))));
    assert!(!uniform(visitors(600, 100, |click, n| (new_agent(click, n), click.ip_address = address(n)).0)));
}

#[test]
fn a_crowd_behind_a_listed_relay_may_click_one_local_campaign() {
    let address = numbered(|n| format!("11.{}.{}.1", n / 250, n % 250));
    for (has_user, gap_ms) in [(true, 100), (false, 1_000), (false, MINUTE_MS)] {
        let day = visitors(1_000, gap_ms, |click, n| match n {
            ..400 if has_user => (click.ip_address, click.campaign_id) = ("198.51.100.7", 7_000),
            ..120 => (click.user_id, click.ip_address, click.campaign_id) = ("", "198.51.100.7", 7_000),
            _ => click.ip_address = address(n),
        });
        assert_eq!((live(&day), nightly(&day)), (vec![], vec![]));
    }
}

#[test]
fn an_id_that_a_crowd_shares_is_no_person_and_hides_no_flood() {
    let address = numbered(|number| format!("11.0.{number}.1"));
    let person = |click: &mut Sighting<'static>, n: u64| {
        new_agent(click, n);
        (click.ip_address, click.campaign_id, click.country) = (address(n), 7, ["DE", "US", "JP"][n as usize % 3]);
    };
    for gap_ms in [1, 15 * MINUTE_MS] {
        assert_eq!((live(&clicks(30, gap_ms, person)), nightly(&clicks(30, gap_ms, person))), (vec![], vec![]));
    }
    assert_eq!(nightly(&clicks(55, 1_000, |click, n| person(click, n.min(30)))), [(Reason::Drain, 25)]);
    assert_eq!(nightly(&clicks(3, 1_000, person)), [(Reason::Geography, 3)]);
}

#[test]
fn tallies_count_every_click_under_a_bounded_number_of_names() {
    let publisher = numbered(|number| format!("site\0{number}"));
    let judged = score(judges(), &clicks(500, 1, |click, n| (click.publisher, click.evidence) = (publisher(n), 4)));
    assert_eq!(judged.findings, []);
    let rows: Vec<_> = judged.tallies.iter().filter(|row| row.dimension == Dimension::Publisher).collect();
    assert!(rows.iter().all(|row| row.reason == Some(Reason::ForgedToken) && row.enforced));
    assert_eq!((rows.len(), rows[0].name.as_str()), (NAMES_MAX + 1, "site?0"));
    assert_eq!((rows[NAMES_MAX].name.as_str(), rows[NAMES_MAX].clicks), (OTHER_NAME, 300));
}

#[test]
fn only_the_model_in_force_in_the_mode_enforce_changes_money() {
    let (steady, single) = (clicks(5, 1_000, |_, _| ()), clicks(1, 0, |_, _| ()));
    let rows = [&steady, &single].map(|clicks| review(ALL_MEMORY, clicks).rows[0].features).repeat(200);
    let model = Some(Arc::new(Model::train(&rows, &[true, false].repeat(200)).unwrap()));
    let classes = |judges: Judges, clicks| {
        let mode = judges.mode;
        let class = |finding: &crate::finding::Finding| finding.verdict(mode, VerdictTier::Scoring, "");
        score(judges, clicks).findings.iter().map(|finding| class(finding).traffic()).collect::<Vec<_>>()
    };
    let in_force = Judges { model: model.clone(), ..judges() };
    assert_eq!(classes(in_force.clone(), &single), []);
    assert_eq!(classes(in_force.clone(), &steady), [TrafficClass::SophisticatedInvalid; 5]);
    let suspected = [TrafficClass::SuspectedSophisticated; 5];
    assert_eq!(classes(Judges { mode: Mode::Observe, ..in_force }, &steady), suspected);
    assert_eq!(classes(Judges { candidate: model, ..judges() }, &steady), suspected);
}

#[test]
fn a_model_marks_no_click_for_the_fields_that_it_lacks() {
    let marks = |model: Model, change: fn(&mut Sighting<'static>, u64)| {
        score(Judges { model: Some(Arc::new(model)), ..judges() }, &clicks(1, 0, change)).findings.len()
    };
    let anonymous: fn(&mut Sighting<'static>, u64) = |click, _| (click.user_id, click.ip_address) = ("", "");
    let (rows, labels) = crate::evaluation::labelled_rows(1, 0..1, &[]);
    let generated = || Model::train(&rows, &labels).unwrap();
    assert_eq!(marks(generated(), |click, _| (click.ip_address, click.user_agent) = ("", "")), 0);
    assert_eq!(marks(generated(), anonymous), 0);
    assert!(review(ALL_MEMORY, &clicks(1, 0, anonymous)).rows.is_empty());

    // An earlier release may have stored a model that distrusts a single click.
    let rows = [1, 5].map(|count| review(ALL_MEMORY, &clicks(count, 1_000, |_, _| ())).rows[0].features).repeat(200);
    let harsh = || Model::train(&rows, &[true, false].repeat(200)).unwrap();
    assert_eq!((marks(harsh(), |_, _| ()), marks(harsh(), anonymous)), (1, 0));
}

#[test]
fn the_publisher_is_a_string_at_the_top_of_the_attributes() {
    assert_eq!(publisher_of(r#"{"a":1,"publisher":"x\"y"}"#), "x\"y");
    for attributes in ["", r#"{"a":{"publisher":"x"}}"#, r#"{"publisher":[]}"#, r#"{"publisher":"#] {
        assert_eq!(publisher_of(attributes), "");
    }
}
