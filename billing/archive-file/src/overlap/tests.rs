use std::collections::{BTreeMap, HashSet};

use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::likeness::compared;
use super::*;

/// 20 seconds after a full minute.
const START_MS: u64 = 1_700_000_000_000;

fn click(source: &str, event_id: &str, user_id: &str, second: u64) -> Click {
    Click {
        click_id: ClickId::foreign(source, 1, event_id).0,
        campaign_id: 1,
        ad_id: 1,
        event_time_ms: START_MS + second * 1_000,
        source: source.to_owned(),
        event_id: event_id.to_owned(),
        user_id: user_id.to_owned(),
        ..Click::default()
    }
}

/// What an import does with `stored`. Returns `false`, and changes nothing, if it is refused.
fn import(stored: &mut BTreeMap<u64, Click>, mut rows: Vec<Click>) -> bool {
    let mut first = FirstClicks::default();
    first.begin(&rows).iter().filter_map(|id| stored.get(id)).for_each(|known| first.note(&compared(known)));
    for row in &mut rows {
        first.separate(row);
    }
    let index = Rows::of(&rows);
    let known = stored.values().filter(|known| index.resembles(&compared(known), 0, true));
    let known = Vec::from_iter(known.map(|click| KnownClick { click: click.clone(), file: None, imported: None }));
    let same_ids = HashSet::from_iter(rows.iter().map(|row| row.click_id).filter(|id| stored.contains_key(id)));
    let matches = index.matches(&known, &same_ids);
    if matches.iter().any(|found| !found.is_certain) {
        return false;
    }
    let copies: HashSet<u64> = matches.iter().map(|found| rows[found.row].click_id).collect();
    for row in rows.into_iter().filter(|row| !copies.contains(&row.click_id)) {
        stored.entry(row.click_id).or_insert(row);
    }
    true
}

/// The clicks after both were imported. `None`: the second was refused.
fn counted(first: &[Click], second: &[Click]) -> Option<usize> {
    let mut stored = BTreeMap::new();
    assert!(import(&mut stored, first.to_vec()));
    import(&mut stored, second.to_vec()).then_some(stored.len())
}

#[test]
fn a_row_is_a_known_click_by_its_event_id_or_by_its_visitor() {
    let posted = [click("server", "e1", "ann", 0)];
    for (row, clicks) in [
        (click("log", "e1", "", 41), Some(1)),
        (click("log", "e1", "bob", 41), Some(2)),
        (click("log", "row-1", "ann", 2), Some(1)),
        (click("log", "row-1", "ann", 3), Some(2)),
        (click("log", "row-1", "bob", 0), Some(2)),
        (click("log", "e2", "", 0), Some(2)),
        (click("server", "e2", "ann", 0), Some(2)),
        (Click { ad_id: 2, ..click("log", "row-1", "ann", 0) }, Some(2)),
        (click("log", "row-1", "", 0), None),
        (click("log", "e2", "ann", 0), None),
        (Click { campaign_id: 2, ..click("log", "row-1", "ann", 0) }, None),
    ] {
        assert_eq!(counted(&posted, std::slice::from_ref(&row)), clicks, "{row:?}");
    }
    assert_eq!(counted(&[click("server", "e1", "ann", 71)], &[click("log", "row-1", "ann", 40)]), None, "no seconds");
    let twice = [click("log", "row-1", "ann", 0), click("log", "row-2", "ann", 0)];
    assert_eq!(counted(&posted, &twice), Some(2), "a known click is the copy of one row");
}

#[test]
fn an_id_with_another_user_and_time_is_a_further_click_and_a_retry_is_none() {
    let day = [
        click("log", "1", "ann", 0),
        click("log", "1", "ann", 9),
        click("log", "1", "bob", 20),
        click("log", "1", "bob", 20),
    ];
    assert_eq!(counted(&day, &day), Some(2));
    assert_eq!(counted(&day, &day[2..]), Some(2));
    assert_eq!(counted(&day, &[click("log", "1", "eve", 86_400)]), Some(3));
}

#[test]
fn overlapping_pieces_in_any_order_count_each_true_click_once_or_are_refused() {
    let mut imported_pieces = 0;
    for seed in 0..300 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        // Ten visitors click in each second, and each comes back after eight seconds.
        let truth = Vec::from_iter((0..200_u64).map(|n| (n, format!("user-{}", n % 80), n / 10)));
        let (mut stored, mut sent) = (BTreeMap::new(), HashSet::new());
        for piece in 0..6 {
            let from = random.random_range(0..150);
            let part = &truth[from..from + random.random_range(1..50)];
            let (has_ids, has_users) = (random.random_bool(0.5), random.random_bool(0.8));
            let (source, delay_s) = (["east", "west"][random.random_range(0..2)], random.random_range(0..2));
            let rows = part.iter().map(|(n, user, second)| {
                let event_id = if has_ids { format!("e{n}") } else { format!("row-{piece}-{n}") };
                click(source, &event_id, if has_users { user } else { "" }, second + delay_s)
            });
            if import(&mut stored, rows.collect()) {
                sent.extend(part.iter().map(|(n, ..)| *n));
                imported_pieces += 1;
            }
            assert_eq!(stored.len(), sent.len(), "seed {seed}, piece {piece}");
        }
    }
    assert!(imported_pieces > 1_400, "only {imported_pieces} of 1,800 pieces were imported");
}
