//! True counts are written as exports of every form and zone, and imported in overlapping pieces. Each import adds
//! exactly the counts of its piece, or is refused and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Days, NaiveDate, TimeDelta, TimeZone};
use chrono_tz::Tz;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::to_utc;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use crate::access::run;

const ZONES: [Tz; 8] = [
    Tz::UTC,
    Tz::Europe__Berlin,
    Tz::America__Los_Angeles,
    Tz::Asia__Kolkata,
    Tz::Asia__Kathmandu,
    Tz::America__St_Johns,
    Tz::Pacific__Auckland,
    Tz::Pacific__Kiritimati,
];
const DATES: [&str; 7] = ["%Y-%m-%d", "%d/%m/%Y", "%-m/%-d/%y", "%d.%m.%Y", "%d-%m-%Y", "%b %-d %Y", "%Y%m%d"];
const HOURS: [&str; 5] = ["%-H", "%H:%M", "%-I:%M %p", "%-I %P", "%H:00 - %H:59"];
const SITES: [&str; 3] = ["news.example", "totalsport.example", "blog.example"];
const DAYS: u64 = 3;
const PIECES: usize = 8;

/// The true count of each local hour and site.
type Truth = BTreeMap<(DateTime<Tz>, &'static str), u64>;

struct Piece {
    text: String,
    options: Vec<String>,
    cells: Vec<(DateTime<Tz>, &'static str)>,
    /// Whether it is by day, and whether it is by site.
    scope: (bool, bool),
}

fn piece(random: &mut ChaCha8Rng, truth: &Truth, zone: Tz, id: &str) -> Piece {
    let hours = Vec::from_iter(BTreeSet::from_iter(truth.keys().map(|(hour, _)| *hour)));
    let [is_daily, is_split, has_hour_column, has_subtotals] =
        [0.4, 0.6, 0.5, 0.5].map(|odds| random.random_bool(odds));
    let mut ends = [(); 2].map(|()| *hours.choose(random).unwrap());
    ends.sort();
    let sites = if is_split { &SITES[random.random_range(0..SITES.len())..] } else { &SITES[..] };
    let is_in_time = |hour: &DateTime<Tz>| match is_daily {
        true => (ends[0].date_naive()..=ends[1].date_naive()).contains(&hour.date_naive()),
        false => (ends[0].naive_local()..=ends[1].naive_local()).contains(&hour.naive_local()),
    };
    let cells = Vec::from_iter(truth.keys().copied().filter(|(hour, site)| is_in_time(hour) && sites.contains(site)));
    let (date, clock, comma) =
        (DATES.choose(random).unwrap(), HOURS.choose(random).unwrap(), [",", ";", "\t"].choose(random).unwrap());
    let time = match (is_daily, has_hour_column) {
        (true, _) => date.to_string(),
        (false, true) => format!("{date}{comma}{clock}"),
        (false, false) => format!("{} {}", date.replace("%Y%m", "%Y/%m/"), HOURS[random.random_range(1..3)]),
    };
    let mut rows = BTreeMap::<String, BTreeMap<&str, u64>>::new();
    for cell @ (hour, site) in &cells {
        *rows
            .entry(hour.format(&time).to_string())
            .or_default()
            .entry(if is_split { site } else { "" })
            .or_default() += truth[cell];
    }
    let (mut lines, mut options) = (Vec::new(), Vec::new());
    match random.random_bool(0.5) {
        true => lines.extend(["Delivery".to_owned(), format!("Report time zone{comma}{zone}"), String::new()]),
        false => options.push(format!("--time-zone={zone}")),
    }
    if random.random_bool(0.5) {
        options.push(format!("--date-order={}", if date.starts_with("%-m") { "mdy" } else { "dmy" }));
    }
    let hour = if has_hour_column && !is_daily { format!("{comma}Hour") } else { String::new() };
    lines.push(
        [
            format!("Date{hour}").as_str(),
            "Campaign ID",
            "Ad ID",
            if is_split { "Publisher" } else { "Country" },
            "Impressions",
        ]
        .join(comma),
    );
    for (time, counts) in &rows {
        let mut line = |site: &str, count: u64| lines.push([time, id, id, site, &count.to_string()].join(comma));
        counts.iter().for_each(|(site, count)| {
            line(&if random.random_bool(0.2) { site.to_uppercase() } else { (*site).to_owned() }, *count)
        });
        if has_subtotals {
            line("Subtotal", counts.values().sum());
        }
    }
    lines.extend(has_subtotals.then(|| format!("Total{comma}{}", cells.iter().map(|cell| truth[cell]).sum::<u64>())));
    Piece { text: lines.join("\r\n"), options, cells, scope: (is_daily, is_split) }
}

/// Three days from the first on. The second has a change of the clocks, if the zone has had one within a year.
fn truth(random: &mut ChaCha8Rng, zone: Tz) -> (NaiveDate, Truth) {
    let today = to_utc(SystemClock.now_ms()).unwrap().date_naive();
    let midnight = |day: NaiveDate| zone.from_local_datetime(&day.into()).unwrap();
    let earlier = (5..370).map(|days| today - Days::new(days));
    let changes =
        Vec::from_iter(earlier.filter(|day| midnight(*day + Days::new(1)) - midnight(*day) != TimeDelta::days(1)));
    let first =
        changes.choose(random).copied().unwrap_or(today - Days::new(random.random_range(5..370))) - Days::new(1);
    let hours = (0..)
        .map(|hours| midnight(first) + TimeDelta::hours(hours))
        .take_while(|hour| *hour < midnight(first + Days::new(DAYS)));
    (
        first,
        hours
            .flat_map(|hour| SITES.map(|site| (hour, site)))
            .map(|cell| (cell, random.random_range(1..5_000)))
            .collect(),
    )
}

async fn import_pieces(trial: &Trial, seed: u64) -> [usize; 2] {
    let (mut random, id, zone) =
        (ChaCha8Rng::seed_from_u64(seed), format!("export-{seed}"), ZONES[seed as usize % ZONES.len()]);
    let (first, truth) = truth(&mut random, zone);
    let (from, to) = (first - Days::new(1), first + Days::new(DAYS + 1));
    let report = format!("/v1/reports?campaign_id={id}&from={from}&to={to}&granularity=day&time_zone={zone}");
    let (file, mut imported, mut scopes, mut outcomes) =
        (trial.folder().join("export.csv"), BTreeSet::new(), BTreeSet::new(), [0; 2]);
    for _ in 0..PIECES {
        let Piece { text, options, cells, scope } = piece(&mut random, &truth, zone, &id);
        std::fs::write(&file, &text).unwrap();
        let mut arguments =
            vec!["impressions", "import", file.to_str().unwrap(), "--url", &trial.cluster.client.urls[0]];
        arguments.extend(options.iter().map(String::as_str));
        let result = run(&arguments, &[]).await.map_err(|error| error.to_string());
        outcomes[usize::from(result.is_err())] += 1;
        match result {
            Ok(_) => {
                imported.extend(cells);
                scopes.insert(scope);
            }
            Err(refusal) if refusal.contains("--date-order") => {
                assert!(options.iter().all(|option| !option.contains("order")))
            }
            Err(refusal) => assert!(
                refusal.contains("--replace") && scopes.iter().any(|other| *other != scope),
                "seed {seed}: {refusal}\n{text}"
            ),
        }
        let mut expected = BTreeMap::<String, u64>::new();
        imported.iter().for_each(|cell| *expected.entry(cell.0.date_naive().to_string()).or_default() += truth[cell]);
        let answer = trial.until("the report is read", async || trial.cluster.client.get(&report).await).await.unwrap();
        let rows = answer["rows"].as_array().unwrap().iter();
        let found = rows
            .map(|row| (row["local_start"].as_str().unwrap()[..10].to_owned(), row["impressions"].as_u64().unwrap()));
        assert_eq!(BTreeMap::from_iter(found), expected, "seed {seed}, {options:?}:\n{text}");
    }
    outcomes
}

/// The second row has a publisher that is too long, which must not cost its count.
async fn a_lower_count_and_a_second_source_need_an_option(trial: &Trial) {
    let (file, day) =
        (trial.folder().join("stale.csv"), to_utc(SystemClock.now_ms()).unwrap().date_naive() - Days::new(2));
    let import = async |count: u64, options: &[&str]| {
        let rows = format!("{day},stale,stale,news,{count}\n{day},stale,stale,{},1", "x".repeat(3_000));
        std::fs::write(&file, format!("date,campaign_id,ad_id,site,count\n{rows}")).unwrap();
        let line = ["impressions", "import", file.to_str().unwrap(), "--url", &trial.cluster.client.urls[0]];
        run(&[&line, options].concat(), &[]).await
    };
    assert_eq!(
        trial.until("the export is imported", async || import(100, &[]).await).await.unwrap()["impressions"],
        101
    );
    let refusal = import(60, &[]).await.unwrap_err().to_string();
    assert!(refusal.contains("--replace"), "{refusal}");
    assert_eq!(import(60, &["--replace"]).await.unwrap()["lowered_impressions"], 40);
    let refusal = import(60, &["--source=second"]).await.unwrap_err().to_string();
    assert!(refusal.contains("the source 'import' has the same counts"), "{refusal}");
    let added = import(60, &["--source=second", "--add"]).await.unwrap();
    assert_eq!([&added["impressions"], &added["replaced_impressions"]], [61, 0]);
}

async fn the_rate_leaves_out_an_ad_without_impressions(trial: &Trial) {
    let (client, now_s) = (&trial.cluster.client, SystemClock.now_ms() / 1_000);
    let click =
        |number: u64| json!({ "event_id": number, "timestamp": now_s, "campaign_id": "rated", "ad_id": number.min(1) });
    let clicks = json!([0, 1, 2, 3].map(click));
    trial.until("the clicks are accepted", async || client.post("/v1/clicks", &clicks).await).await.unwrap();
    let batch =
        json!({ "batch_id": 1, "items": [{ "timestamp": now_s, "campaign_id": "rated", "ad_id": 0, "count": 100 }] });
    trial.until("the batch is accepted", async || client.post("/v1/impressions", &batch).await).await.unwrap();
    let hour_s = now_s / 3_600 * 3_600;
    let report = format!("/v1/reports?campaign_id=rated&from={hour_s}&to={}", hour_s + 3_600);
    let is_matched = async || {
        let answer = client.get(&report).await?;
        let found = json!([answer["rows"][0]["ctr"], answer["rows"][0]["ctr_coverage"], answer["ctr_basis"]]);
        anyhow::ensure!(found == json!([0.01, 0.25, "ad_hour"]), "{answer}");
        Ok(())
    };
    trial.until("the rate covers one click of four", is_matched).await.unwrap();
}

async fn check(seeds: std::ops::Range<u64>) {
    let trial = Trial::start_with(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let imports = async {
        let mut all = [0; 2];
        for seed in seeds {
            let [taken, refused] = import_pieces(&trial, seed).await;
            all = [all[0] + taken, all[1] + refused];
        }
        // Without this check, a product that refused every piece would pass.
        assert!(2 * all[0] > all[1] && all[1] > 0, "taken and refused: {all:?}");
        a_lower_count_and_a_second_source_need_an_option(&trial).await;
    };
    tokio::join!(imports, the_rate_leaves_out_an_ad_without_impressions(&trial));
}

#[tokio::test]
async fn pieces_of_exports_give_the_true_counts_or_a_refusal_that_changes_nothing() {
    check(0..8).await;
}

#[tokio::test]
#[ignore = "long"]
async fn many_pieces_of_exports_give_the_true_counts() {
    check(8..200).await;
}
