//! Random reports, each compared with a naive sum over the rows of `reports.ad_minute`. The youngest minutes come from
//! the replicas, and older ones from sums by hour and by day.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use chrono::{DateTime, Datelike, Days, NaiveDate};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::database::ReportedRow;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::text::time::format_time;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use crate::halted_parts::sql;

const QUESTIONS: usize = 2_000;
const DAY: u64 = 24 * 60;
/// Longer than the replicas hold a minute, by far.
const COPY_MIN: u64 = 180;
/// Clocks have changed in Berlin since, or will not for another half a year.
const COPY_MAX: u64 = 200 * DAY;
const COPIES: usize = 40;
/// In the order of the labels of a row.
const LABELS: [&str; 4] = ["device_type", "country", "region", "ad_format"];
const ZONES: [&str; 3] = ["UTC", "Europe/Berlin", "Asia/Kolkata"];

fn advertiser_of(campaign: u64) -> u64 {
    1 + campaign % 2
}

/// The batch has counted every other day before this one, and found that the invalid clicks of every other ad were
/// sophisticated.
static TODAY: LazyLock<u64> = LazyLock::new(|| (SystemClock.now_ms() / 60_000 - COPY_MIN) / DAY);

fn is_of_batch(minute: u64) -> bool {
    minute / DAY < *TODAY && (minute / DAY).is_multiple_of(2)
}

/// Tells PostgreSQL the same, of the copies that are still to be made.
async fn play_the_batch(trial: &Trial, copies: &[u64]) {
    let (today, day) = (*TODAY, "extract(epoch FROM moved)::bigint / 86400");
    let statement = format!(
        "WITH days AS (INSERT INTO reports.batch_day SELECT date '1970-01-01' + day, 1
            FROM generate_series({today} - 300, {today} - 1) day WHERE day % 2 = 0)
         INSERT INTO reports.sophisticated_minute
         SELECT moved, ad_id, campaign_id, device_type, country, region, ad_format, invalid_clicks
         FROM reports.ad_minute, unnest(ARRAY{copies:?}) back, LATERAL (SELECT minute - back * interval '1 minute' AS moved) m
         WHERE invalid_clicks > 0 AND ad_id % 2 = 0 AND {day} < {today} AND {day} % 2 = 0"
    );
    sql(trial, statement).await;
}

/// How far clocks are ahead, in minutes.
fn offset(zone: &str, minute: u64) -> u64 {
    let at = DateTime::from_timestamp(i64::try_from(minute * 60).unwrap(), 0).unwrap().naive_utc();
    // Clocks change at 01:00 UTC of the last Sunday.
    let changes = |month| {
        let last = NaiveDate::from_ymd_opt(at.year(), month, 31).unwrap();
        (last - Days::new(last.weekday().num_days_from_sunday().into())).and_hms_opt(1, 0, 0).unwrap()
    };
    match zone {
        "Europe/Berlin" if (changes(3)..changes(10)).contains(&at) => 120,
        "Europe/Berlin" => 60,
        "Asia/Kolkata" => 330,
        _ => 0,
    }
}

fn date(minute: u64) -> NaiveDate {
    NaiveDate::from_epoch_days(i32::try_from(minute / DAY).unwrap()).unwrap()
}

#[derive(Debug)]
struct Question {
    subject: (&'static str, u64),
    from: u64,
    to: u64,
    granularity: &'static str,
    zone: &'static str,
    /// `campaign`, `ad` or one of [`LABELS`], in the order of rows.
    dimensions: Vec<&'static str>,
    /// Places in [`LABELS`], and what a row must have there.
    filter: Vec<(usize, String)>,
    limit: usize,
}

fn pick<T: Copy>(random: &mut ChaCha8Rng, of: &[T]) -> T {
    of[random.random_range(0..of.len())]
}

impl Question {
    fn draw(random: &mut ChaCha8Rng, rows: &[ReportedRow]) -> Question {
        let near = &rows[random.random_range(0..rows.len())];
        let granularity = pick(random, &["minute", "hour", "day", "week", "month", "total"]);
        let longest = if granularity == "minute" { 20 * DAY } else { 210 * DAY };
        let from = near.minute - random.random_range(0..600);
        let length = pick(random, &[1, 30, 360, 3 * DAY, longest]);
        let known = [("campaign_id", near.campaign_id), ("ad_id", near.ad_id)];
        let subject = match random.random_range(0..4) {
            3 => ("all_campaigns", 0),
            2 => ("advertiser_id", advertiser_of(near.campaign_id)),
            which => known[which],
        };
        let all = ["campaign", "ad"].into_iter().chain(LABELS);
        let mut dimensions: Vec<&str> = all.filter(|_| random.random_bool(0.2)).collect();
        if let Some(place) = dimensions.iter().position(|name| *name == "region")
            && !dimensions.contains(&"country")
        {
            dimensions.insert(place, "country");
        }
        // The other labels have few values.
        let is_filtered = random.random_bool(0.4);
        let filtered: Vec<usize> = [0, 1].into_iter().filter(|_| is_filtered && random.random_bool(0.6)).collect();
        Question {
            subject,
            from,
            to: from + random.random_range(1..=length),
            granularity,
            zone: pick(random, &ZONES),
            dimensions,
            filter: filtered.into_iter().map(|place| (place, near.labels[place].clone())).collect(),
            // Small pages only where there are few rows.
            limit: if length <= 30 { 7 } else { pick(random, &[997, 10_000]) },
        }
    }

    fn path(&self) -> String {
        let (name, id) = self.subject;
        let id = if name == "all_campaigns" { "true".to_owned() } else { id.to_string() };
        let value = |text: &str| if text.is_empty() { "none".to_owned() } else { text.to_owned() };
        let filter: String =
            self.filter.iter().map(|(place, text)| format!("&filter_{}={}", LABELS[*place], value(text))).collect();
        format!(
            "/v1/reports?{name}={id}&from={}&to={}&granularity={}&time_zone={}&dimensions={}&limit={}{filter}",
            self.from * 60,
            self.to * 60,
            self.granularity,
            self.zone,
            self.dimensions.join(","),
            self.limit,
        )
    }

    fn is_about(&self, row: &ReportedRow) -> bool {
        let is_subject = match self.subject {
            ("campaign_id", id) => row.campaign_id == id,
            ("ad_id", id) => row.ad_id == id,
            ("all_campaigns", _) => true,
            (_, id) => advertiser_of(row.campaign_id) == id,
        };
        let has = |(place, text): &(usize, String)| row.labels[*place] == *text;
        is_subject && (self.from..self.to).contains(&row.minute) && self.filter.iter().all(has)
    }

    /// The begin of the period of each minute.
    fn begins(&self) -> Vec<u64> {
        let period = |minute: u64| {
            let ahead = offset(self.zone, minute);
            match self.granularity {
                "minute" => (0, minute),
                // The hour that comes twice is two.
                "hour" => (ahead, (minute + ahead) / 60),
                "day" => (0, (minute + ahead) / DAY),
                "week" => (0, date(minute + ahead).iso_week().week().into()),
                "month" => (0, date(minute + ahead).month().into()),
                _ => (0, 0),
            }
        };
        let mut begin = self.from;
        let begin_of = |minute| {
            if period(minute) != period(begin) {
                begin = minute;
            }
            begin
        };
        (self.from..self.to).map(begin_of).collect()
    }

    fn expected(&self, rows: &[ReportedRow]) -> Vec<Value> {
        let begins = self.begins();
        let mut sums: BTreeMap<(u64, Vec<Label>), Sum> = BTreeMap::new();
        for row in rows.iter().filter(|row| self.is_about(row)) {
            let begin = begins[usize::try_from(row.minute - self.from).unwrap()];
            let labels = self.dimensions.iter().map(|name| Label::of(row, name)).collect();
            sums.entry((begin, labels)).or_default().add(row);
        }
        let written = |((begin, labels), sum): ((u64, Vec<Label>), Sum)| {
            let mut row = Map::from_iter([("start".to_owned(), format_time(begin * 60_000).into())]);
            let (ahead, local) = (offset(self.zone, begin), format_time((begin + offset(self.zone, begin)) * 60_000));
            let zone = if ahead == 0 { "Z".to_owned() } else { format!("+{:02}:{:02}", ahead / 60, ahead % 60) };
            row.insert("local_start".to_owned(), local.replace('Z', &zone).into());
            row.extend(self.dimensions.iter().map(|name| (*name).to_owned()).zip(labels.iter().map(Label::written)));
            let minutes =
                begins.partition_point(|other| *other < begin)..begins.partition_point(|other| *other <= begin);
            let sides: BTreeSet<bool> = minutes.map(|place| is_of_batch(self.from + place as u64)).collect();
            let source = if sides.len() > 1 {
                "mixed"
            } else if sides.contains(&true) {
                "batch"
            } else {
                "stream"
            };
            row.insert("source".to_owned(), source.into());
            row.extend(sum.written(["campaign_id", "advertiser_id"].contains(&self.subject.0)));
            Value::Object(row)
        };
        sums.into_iter().map(written).collect()
    }
}

/// Sorts as the rows of a report do.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Label {
    Id(u64),
    Text(String),
}

impl Label {
    fn of(row: &ReportedRow, dimension: &str) -> Label {
        match dimension {
            "campaign" => Label::Id(row.campaign_id),
            "ad" => Label::Id(row.ad_id),
            name => Label::Text(row.labels[LABELS.iter().position(|label| *label == name).unwrap()].clone()),
        }
    }

    fn written(&self) -> Value {
        match self {
            Label::Id(id) => id.to_string().into(),
            Label::Text(text) if text.is_empty() => "none".into(),
            Label::Text(text) => text.clone().into(),
        }
    }
}

#[derive(Default)]
struct Sum {
    clicks: u64,
    invalid_clicks: u64,
    sophisticated_clicks: u64,
    spend_micros: i64,
    cost_sum_micros: i64,
    cost_count: i64,
    users: UserSketch,
}

impl Sum {
    fn add(&mut self, row: &ReportedRow) {
        self.clicks += row.clicks;
        self.invalid_clicks += row.invalid_clicks;
        if is_of_batch(row.minute) && row.ad_id.is_multiple_of(2) {
            self.sophisticated_clicks += row.invalid_clicks;
        }
        self.spend_micros += row.spend_micros;
        self.cost_sum_micros += row.cost_sum_micros;
        self.cost_count += row.cost_count;
        self.users.merge(&UserSketch::from_bytes(&row.user_sketch).unwrap());
    }

    /// `knows_currency`: also of a row that cost nothing.
    fn written(&self, knows_currency: bool) -> Map<String, Value> {
        let is_known = knows_currency || self.spend_micros > 0 || self.cost_count > 0;
        let money = |micros: i64| json!({ "amount_micros": micros, "currency": "EUR" });
        let spend = if is_known { money(self.spend_micros) } else { Value::Null };
        let average = self.cost_sum_micros.checked_div(self.cost_count).map_or(Value::Null, money);
        let price = self.spend_micros.checked_div(self.clicks.cast_signed()).filter(|_| is_known);
        let price = price.map_or(Value::Null, money);
        let (gross, general) = (self.clicks + self.invalid_clicks, self.invalid_clicks - self.sophisticated_clicks);
        let users = Some(self.users.estimate().min(self.clicks)).filter(|users| *users > 0 || self.clicks == 0);
        let fields = json!({
            "clicks": self.clicks, "invalid_clicks": self.invalid_clicks, "unique_users": users,
            "spend": spend, "average_cost_per_click": average, "average_price": price,
            "billed": null, "given_away": null, "billed_in_full": false, "impressions": null, "ctr": null,
            "ctr_coverage": null,
            "sophisticated_invalid_clicks": self.sophisticated_clicks, "general_invalid_clicks": general,
            "gross_clicks": gross, "net_clicks": gross - general, "total_net_clicks": gross - self.invalid_clicks,
        });
        fields.as_object().unwrap().clone()
    }
}

/// All pages of an answer.
async fn ask(trial: &Trial, question: &Question) -> Vec<Value> {
    let path = question.path();
    let (mut rows, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = format!("{path}{cursor}");
        let answer = eventually("the report is answered", HANG_MAX, async || trial.cluster.client.get(&page).await);
        let mut answer = answer.await.unwrap();
        let Value::Array(mut page) = answer["rows"].take() else { panic!("{path}: {answer}") };
        assert!(page.len() <= question.limit, "{path}");
        for row in page.iter_mut().filter_map(Value::as_object_mut) {
            row.remove("campaign_name");
            for name in ["state", "revision", "invalid_share"] {
                assert!(row.remove(name).is_some(), "{path}: no {name}");
            }
        }
        rows.append(&mut page);
        match answer["next"].as_str() {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return rows,
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_naive_sum_agrees_on_thousands_of_random_reports() {
    // The naive sum reads the table, and the old rows are planted there, so no day may move to the archive.
    let settings = "reports.postgres_days = 0".to_owned();
    let options = ClusterOptions { nodes: 1, settings, groups: 2, ..ClusterOptions::soon_final() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start().await.unwrap();
    for campaign_id in 1..=20 {
        let money = |micros: i64| json!({ "amount_micros": micros, "currency": "EUR" });
        let terms = json!({
            "campaign_id": campaign_id, "advertiser_id": advertiser_of(campaign_id), "name": "trial",
            "cost_per_click": money(10_000), "budget": money(1_000_000_000_000),
        });
        let register = async || trial.cluster.client.post("/v1/campaigns", &terms).await;
        eventually("the campaign is registered", HANG_MAX, register).await.unwrap();
    }
    let summary = trial.load(&["--ads=40", "--clicks=6000", "--users=2000"]).await.unwrap();
    trial.until_final(&summary).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();

    let mut random = ChaCha8Rng::seed_from_u64(7);
    // Half an hour apart, so that no copy hits another one.
    let copies: BTreeSet<u64> = (0..COPIES).map(|_| random.random_range(COPY_MIN / 30..COPY_MAX / 30) * 30).collect();
    let copies = Vec::from_iter(copies);
    play_the_batch(&trial, &copies).await;
    trial.database.copy_rows_back(&copies).await.unwrap();
    let rolled_up = async || {
        anyhow::ensure!(trial.database.is_rolled_up().await?, "hours or days are missing");
        Ok(())
    };
    eventually("hours and days are rolled up", HANG_MAX, rolled_up).await.unwrap();

    let rows = trial.database.reported_rows().await.unwrap();
    let (mut compared, mut sources, mut sophisticated) = (0, BTreeSet::new(), 0);
    for _ in 0..QUESTIONS {
        let question = Question::draw(&mut random, &rows);
        let expected = question.expected(&rows);
        let answered = ask(&trial, &question).await;
        let differing = answered.iter().zip(&expected).find(|(answered, expected)| answered != expected);
        assert_eq!((differing, answered.len()), (None, expected.len()), "{}", question.path());
        compared += answered.len();
        sources.extend(answered.iter().map(|row| row["source"].to_string()));
        sophisticated += answered.iter().filter(|row| row["sophisticated_invalid_clicks"] != 0).count();
    }
    assert!(compared > 10 * QUESTIONS, "only {compared} rows were compared");
    assert!(sources.len() == 3 && sophisticated > 0, "{sources:?}, {sophisticated}");
}
