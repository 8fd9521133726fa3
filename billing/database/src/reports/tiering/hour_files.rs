//! Writes a final hour as files: its minutes, its sums by ad, and the campaigns of each ad. PostgreSQL gets only the
//! sums by campaign and the cube.
//!
//! One session cannot sort the rows of a large hour within an hour. So up to four sessions each read a *share*, which is
//! a range of campaigns, and each row is read once. They need no common snapshot, because a final minute changes only
//! under the lock of roll-ups. Only the roll-up's own transaction writes, so an hour is still filed whole or not at all.

use std::collections::BTreeSet;
use std::ops::Range;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use futures::TryStreamExt;
use futures::future::{try_join, try_join_all};
use sqlx::{AssertSqlSafe, PgConnection};
use tokio::sync::mpsc;

use super::minute_sums::MinuteSums;
use crate::binary_copy::Fields;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::ad_row::AdRow;
use crate::reports::files::kinds::Kind;
use crate::reports::files::reader::CountsRow;
use crate::reports::files::writer::{FileWriter, ReportFile, list_files, sorted_tuples};
use crate::reports::rules::report_parts::HOUR_MINUTES;
use crate::reports::spans::{begin, execute, within};
use crate::reports::sums::cube::Cube;
use crate::reports::sums::sum_rows::{AdSum, Level, SUMS_PER_FETCH, SumTables};

/// A tag that keeps the names of hourly files distinct from a whole day's files with the same rows.
const TAG: &str = "-hourly";
/// Each share has a connection of its own, and can keep one core of PostgreSQL busy.
const SHARES_MAX: usize = 4;
/// Minimum number of rows in a share. A smaller share would save less time than its extra files cost.
const SHARE_ROWS_MIN: usize = 20_000;
/// The pairs of an ad and its campaign that a share sorts at once.
const PAIRS_MAX: usize = 1 << 20;

/// Sums by ad in the order of campaigns, with the number of their share.
type SharedSums = (usize, Vec<AdSum>);

/// Writes the hour's files and sums. Readers use the files once the transaction commits.
pub(crate) async fn file_hour(
    t: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
    hour: Minute,
) -> Result<(), DatabaseError> {
    let minutes = hour..Minute(hour.0 + HOUR_MINUTES);
    let (sender, receiver) = mpsc::channel(SHARES_MAX);
    let mut shares = Vec::new();
    for (number, condition) in conditions_of_shares(t, &minutes).await?.into_iter().enumerate() {
        shares.push(Share::new(reports, day, hour, number, sender.clone())?.file(reports, condition));
    }
    drop(sender);
    let (files, ()) = try_join(try_join_all(shares), write_sums(t, hour, receiver)).await?;
    let mut files = files.concat();
    for kind in [Kind::Overruled, Kind::Restatement] {
        files.extend(FileWriter::new(reports, day, kind, TAG)?.copy(t, &minutes).await?);
    }
    list_files(t, day, Some(hour), &files).await?;
    let hours = (minutes.end.0 - day.minutes().start.0) / HOUR_MINUTES;
    let filed = format!(
        "INSERT INTO reports.copied_day VALUES ('{day}', true, false, {hours}) ON CONFLICT (day) DO UPDATE SET hours = {hours}"
    );
    execute(t, filed).await.map(drop)
}

/// Divides the rows into ranges of campaigns with about as many rows each, in order. No campaign is divided.
async fn conditions_of_shares(t: &mut PgConnection, minutes: &Range<Minute>) -> Result<Vec<String>, DatabaseError> {
    let of_hour = within(minutes, "minute");
    let ranges = sqlx::query_as::<_, (i64, i64)>(AssertSqlSafe(format!(
        "SELECT min(campaign_id), max(campaign_id) FROM (
            SELECT campaign_id, sum(count(*)) OVER (ORDER BY campaign_id) - count(*) / 2.0 AS middle,
                sum(count(*)) OVER () AS total
            FROM reports.ad_minute WHERE {of_hour} GROUP BY campaign_id) campaigns
         GROUP BY floor(middle / total * least(floor(total / {SHARE_ROWS_MIN}), {SHARES_MAX})) ORDER BY 1"
    )));
    let condition = |(first, last): (i64, i64)| format!("{of_hour} AND campaign_id BETWEEN {first} AND {last}");
    Ok(ranges.persistent(false).fetch_all(t).await?.into_iter().map(condition).collect())
}

/// Writes the sums by campaign and the cube, until every share has ended.
async fn write_sums(
    t: &mut PgConnection,
    hour: Minute,
    mut receiver: mpsc::Receiver<SharedSums>,
) -> Result<(), DatabaseError> {
    let tables = SumTables { unit: Level::Hour.name(), begin: hour };
    let (mut cube, mut open_campaigns) = (Cube::default(), vec![None; SHARES_MAX]);
    while let Some((share, sums)) = receiver.recv().await {
        tables.add_to_cube(t, &mut cube, &sums).await?;
        tables.add_to_campaigns(t, &mut open_campaigns[share], sums).await?;
    }
    tables.write_cube(t, &mut cube).await?;
    tables.write_campaigns(t, &Vec::from_iter(open_campaigns.into_iter().flatten())).await
}

/// The files of one range of campaigns.
struct Share<'a> {
    number: usize,
    hour: Minute,
    minutes: FileWriter<'a>,
    sums: FileWriter<'a>,
    ads: FileWriter<'a>,
    pairs: BTreeSet<(AdId, CampaignId)>,
    to_tables: mpsc::Sender<SharedSums>,
}

impl<'a> Share<'a> {
    fn new(
        reports: &'a ReportStore,
        day: Day,
        hour: Minute,
        number: usize,
        to_tables: mpsc::Sender<SharedSums>,
    ) -> Result<Self, DatabaseError> {
        let writer = |kind| FileWriter::new(reports, day, kind, TAG);
        let (minutes, sums, ads) = (writer(Kind::Minute)?, writer(Kind::Hour)?, writer(Kind::AdCampaign)?);
        Ok(Share { number, hour, minutes, sums, ads, pairs: BTreeSet::new(), to_tables })
    }

    async fn file(mut self, reports: &ReportStore, condition: String) -> Result<Vec<ReportFile>, DatabaseError> {
        // Use a connection outside the pool: a share of a large hour takes minutes, and the window writer needs the
        // pool meanwhile.
        let mut connection = reports.detached().await?;
        let mut t = begin(&mut connection).await?;
        // A migration may wait for the roll-up's transaction while this session queues behind it. PostgreSQL cannot
        // detect that deadlock, hence the lock timeout. The shares sort at the same time, so each gets a part of the
        // usual memory.
        sqlx::raw_sql("SET LOCAL lock_timeout = '1min'; SET LOCAL work_mem = '64MB'").execute(&mut *t).await?;
        let mut tuples = sorted_tuples(&mut t, Kind::Minute, &condition).await?;
        let (mut open, mut finished) = (MinuteSums::default(), Vec::new());
        while let Some(tuple) = tuples.try_next().await? {
            self.minutes.add_tuple(&tuple).await?;
            finished.extend(open.add(CountsRow::of(Fields::of_tuple(&tuple), Kind::Minute)?, self.hour));
            if finished.len() >= SUMS_PER_FETCH {
                self.add_sums(std::mem::take(&mut finished)).await?;
            }
        }
        drop(tuples);
        t.commit().await?;
        finished.extend(open.take());
        self.add_sums(finished).await?;
        self.write_pairs().await?;
        Ok([self.minutes.finish().await?, self.sums.finish().await?, self.ads.finish().await?].concat())
    }

    async fn add_sums(&mut self, sums: Vec<AdSum>) -> Result<(), DatabaseError> {
        self.sums.add_sums(&sums).await?;
        self.pairs.extend(sums.iter().map(|(key, _)| (key.ad_id, key.campaign_id)));
        // The receiver ends early only with an error, which ends this share too.
        let _ = self.to_tables.send((self.number, sums)).await;
        if self.pairs.len() >= PAIRS_MAX { self.write_pairs().await } else { Ok(()) }
    }

    async fn write_pairs(&mut self) -> Result<(), DatabaseError> {
        for (ad_id, campaign_id) in std::mem::take(&mut self.pairs) {
            self.ads.add_row(&AdRow { campaign_id, ad_id, begins: self.hour, ..AdRow::default() }).await?;
        }
        Ok(())
    }
}
