//! The month that reports are measured on: 50 campaigns with five ads each, which are clicked once an hour in each of
//! seven countries on each of four devices. That is 5,040,000 rows. In the month before it, the same advertiser has 1,000
//! small campaigns, each with one row in every fourth hour.

use std::io::{BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use clicktally_database::{AdvisoryLock, Database};
use clicktally_proto::counts::cell_counts::{CellId, CellKey};
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;

use crate::window_rows::{DAY_MINUTES, clicks_of, roll_up, write};

/// Far from those of any load.
pub(super) const CAMPAIGNS: Range<u64> = 800_001..800_051;
pub(super) const SMALL_CAMPAIGNS: Range<u64> = CAMPAIGNS.end..CAMPAIGNS.end + 1_000;
pub(super) const PRICE_MICROS: i64 = 500_000;
const ADS_OF_EACH: u64 = 5;
const COUNTRIES: [&str; 7] = ["BR", "DE", "FR", "GB", "IN", "JP", "US"];
const DEVICES: [&str; 4] = ["desktop", "mobile", "tablet", "tv"];
/// Each is of another user.
const CLICKS_OF_ROW: u64 = 3;

/// The thirty days before yesterday. All of them are final.
pub(super) fn month_before(now: Minute) -> Range<Minute> {
    let end = (now.0 / DAY_MINUTES - 1) * DAY_MINUTES;
    Minute(end - 30 * DAY_MINUTES)..Minute(end)
}

/// The month of the small campaigns.
pub(super) fn earlier(month: &Range<Minute>) -> Range<Minute> {
    Minute(month.start.0 - 30 * DAY_MINUTES)..month.start
}

/// Writes the rows to PostgreSQL and rolls them up. `file` gets those of `month` as CSV, without their users.
pub(super) async fn fill(database: &Database, month: &Range<Minute>, file: &Path) -> anyhow::Result<()> {
    let mut writer = database.lock(AdvisoryLock::WindowWriter).await?;
    let mut file = BufWriter::new(std::fs::File::create(file)?);
    writeln!(file, "minute,campaign_id,ad_id,country,device_type,clicks,spend_micros")?;
    for hour in (earlier(month).start.0..month.start.0).step_by(60) {
        write(&mut writer, &small_rows(Minute(hour))).await?;
    }
    let mut rows = rows_of_hour(month.start);
    for _ in (month.start.0..month.end.0).step_by(60) {
        write(&mut writer, &rows).await?;
        for WindowCount { minute, campaign_id, ad_id, country, device_type, clicks, spend_micros, .. } in &mut rows {
            writeln!(file, "{minute},{campaign_id},{ad_id},{country},{device_type},{clicks},{spend_micros}")?;
            *minute += 60;
        }
    }
    file.flush()?;
    roll_up(database, &mut writer, month.end).await
}

/// Each row has users of its own.
fn small_rows(minute: Minute) -> Vec<WindowCount> {
    let hour = u64::from(minute.0 / 60);
    let row = |campaign_id: u64| {
        let first_user = (campaign_id * 1_000 + hour % 1_000) * CLICKS_OF_ROW;
        let id = CellId::plain(campaign_id, campaign_id * ADS_OF_EACH);
        WindowCount {
            spend_micros: CLICKS_OF_ROW.cast_signed() * PRICE_MICROS,
            state: WindowState::Final.into(),
            revision: 1,
            ..WindowCount::of(CellKey { minute, id }, &clicks_of(first_user..first_user + CLICKS_OF_ROW))
        }
    };
    SMALL_CAMPAIGNS.filter(|campaign_id| (campaign_id + hour).is_multiple_of(4)).map(row).collect()
}

/// Spread over its minutes, in the order of their keys.
fn rows_of_hour(begin: Minute) -> Vec<WindowCount> {
    let ads = CAMPAIGNS.flat_map(|campaign| (0..ADS_OF_EACH).map(move |ad| (campaign, campaign * ADS_OF_EACH + ad)));
    let labels = || COUNTRIES.into_iter().flat_map(|country| DEVICES.map(|device| (country, device)));
    let cells = ads.flat_map(|ids| labels().map(move |labels| (ids, labels)));
    let rows = (0_u32..).zip(cells).map(|(number, ((campaign_id, ad_id), (country, device)))| {
        let id = CellId { campaign_id, ad_id, dimensions: Default::default() };
        let first_user = u64::from(number) * CLICKS_OF_ROW;
        let counts = clicks_of(first_user..first_user + CLICKS_OF_ROW);
        WindowCount {
            country: country.to_owned(),
            device_type: device.to_owned(),
            spend_micros: CLICKS_OF_ROW.cast_signed() * PRICE_MICROS,
            state: WindowState::Final.into(),
            revision: 1,
            ..WindowCount::of(CellKey { minute: Minute(begin.0 + number % 60), id }, &counts)
        }
    });
    let mut rows: Vec<WindowCount> = rows.collect();
    rows.sort_by_key(|row| (row.minute, row.ad_id, row.dimensions()));
    rows
}
