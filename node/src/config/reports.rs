//! `[reports]`: whose numbers reports show, and how far back they go.

use clicktally_database::reports::{Placement, RetentionDays};
use clicktally_proto::counts::window_block::ReportRows;

use super::bound::{Switch, Variants};
use super::error::{ConfigError, invalid};
use super::section::section;

/// A day is billed and reconciled against its minutes, and copies of its clicks may come for a week.
const KEPT_DAYS_MIN: u16 = 7;
/// A century stands for "always".
const KEPT_DAYS_MAX: u16 = 36_500;

section! {
    #[derive(Debug)]
    ["reports"] pub struct ReportsSection {
        /// Each nightly run gives reports its counts, so that they show late clicks and verdicts as invoices do.
        pub follows_batch: bool = true, in Switch;
        /// What the topic `window_counts` and PostgreSQL get. `final_blocks`: each row once, when it is final, in blocks
        /// that only clicktally reads. `every_revision`: one record for each change of a row, which your own consumers
        /// need. `auto`: blocks in a new cluster, and no change in any other. A choice stays
        /// in the cluster and its backups. Give every node the same value.
        pub rows: ReportRows = ReportRows::Auto, in Variants("auto, every_revision or final_blocks");
        /// How long a request waits for PostgreSQL before it answers 503. Reports over long ranges get at least 30 s.
        pub deadline_ms: u64 = 2_000, in 100..=600_000;
        /// Retention of counts by minute, which are deleted a week at a time.
        pub minutes_kept_days: u16 = 90, in KEPT_DAYS_MIN..=KEPT_DAYS_MAX;
        /// Retention of sums by hour and by day.
        pub sums_kept_days: u16 = 1_098, in KEPT_DAYS_MIN..=KEPT_DAYS_MAX;
        /// The finished days whose rows by ad stay in PostgreSQL. Older ones move to the archive, and back if you raise
        /// it. Routes and `clicktally query` answer the same; SQL on PostgreSQL sees only these days by ad. 0: all.
        pub postgres_days: u16 = 7, in 0..=KEPT_DAYS_MAX;
        /// The hours for which rows by ad stay in PostgreSQL after their hour is final, in place of `postgres_days`. The
        /// nightly run then gives PostgreSQL only sums by campaign. Routes and `clicktally query` answer the same; SQL on
        /// PostgreSQL sees by ad only the stream's recent minutes. 0: off.
        pub postgres_hours: u16 = 0, in 0..=24;
        /// Retention of the records that explain a day in detail, such as the differing windows of its reconciliation.
        /// 0: for ever.
        pub details_kept_days: u16 = 0, in 0..=KEPT_DAYS_MAX;
    }
}

impl ReportsSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if self.sums_kept_days < self.minutes_kept_days {
            return invalid(
                "reports.sums_kept_days must be at least reports.minutes_kept_days: reports read the sums first",
            );
        }
        Ok(())
    }

    pub fn placement(&self) -> Placement {
        if self.postgres_hours > 0 { Placement::Files } else { Placement::Tables }
    }

    pub fn retention(&self) -> RetentionDays {
        RetentionDays {
            minutes: self.minutes_kept_days,
            sums: self.sums_kept_days,
            in_postgres: self.postgres_days,
            postgres_hours: self.postgres_hours,
        }
    }
}
