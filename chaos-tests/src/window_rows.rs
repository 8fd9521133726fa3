//! Rows of windows for measurements, written to PostgreSQL as the window writer does.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::ensure;
use clicktally_database::audit::Generation;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{BatchOutcome, WindowBatch, note_complete, roll_up_next, write_batch};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::counts::cell_counts::Counts;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::GroupId;

pub(crate) const DAY_MINUTES: u32 = 24 * 60;

/// One click of each of these users.
pub(crate) fn clicks_of(users: Range<u64>) -> Counts {
    let mut counts = Counts { clicks: users.end - users.start, ..Counts::default() };
    users.filter_map(|user| UserMark::of(user.to_string().as_bytes())).for_each(|user| counts.users.insert(user));
    counts
}

/// In one transaction. `rows` are in the order of their keys.
pub(crate) async fn write(writer: &mut LockSession, rows: &[WindowCount]) -> anyhow::Result<()> {
    let outcome =
        write_batch(writer, &WindowBatch { windows: rows.iter().collect(), ..WindowBatch::default() }).await?;
    ensure!(outcome == BatchOutcome::Committed { strays: 0, refused: Vec::new() }, "{outcome:?}");
    Ok(())
}

/// Sums up all minutes before `end`, of a cluster with one group.
pub(crate) async fn roll_up(database: &Database, writer: &mut LockSession, end: Minute) -> anyhow::Result<()> {
    note_complete(writer, None, Generation::default(), &BTreeMap::from([(GroupId(0), end)])).await?;
    let mut roll_ups = database.lock(AdvisoryLock::RollUps).await?;
    while roll_up_next(&ReportStore::without_files(database), &mut roll_ups, None, 1).await? {}
    Ok(())
}
