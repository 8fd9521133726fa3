//! Finds the orders that an export spreads over several rows, one for each article.
//!
//! An `event_id` counts once, so such an order would have the value of its first row. Adding the rows up is no safer,
//! because many shops repeat the order's total in each row. So all rows of such an order are refused.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use clicktally_foreign_logs::table_row::RowFault;
use clicktally_proto::click::consent::is_given;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::text::time::parse_time;
use serde_json::Value;

/// It holds hashes, so an order takes about 30 bytes.
#[derive(Default)]
pub(super) struct OrderLines {
    hasher: RandomState,
    first_rows: HashMap<u64, u64>,
    spread: HashSet<u64>,
}

impl OrderLines {
    /// `unread` are the cells of the row that set no field, such as the article.
    pub(super) fn offer(&mut self, json: &str, unread: &[Option<&str>]) {
        let Some((order, value)) = self.order_of(json) else { return };
        let row = self.hasher.hash_one((value, unread));
        if *self.first_rows.entry(order).or_insert(row) != row {
            self.spread.insert(order);
        }
    }

    /// Call it after all rows were offered.
    pub(super) fn check(&self, line: u64, json: &str) -> Result<(), RowFault> {
        if self.spread.is_empty() || self.order_of(json).is_none_or(|(order, _)| !self.spread.contains(&order)) {
            return Ok(());
        }
        let cause = "its event_id has several different rows with a value, and only one would count: export one row for \
                     each order, with its total";
        Err(RowFault { line, cause: cause.to_owned() })
    }

    /// `None` for a retraction, and for a row without a value. A row of another day is a repeat, and no article.
    fn order_of(&self, json: &str) -> Option<(u64, String)> {
        let object: Value = serde_json::from_str(json).ok()?;
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let value = object.pointer("/value/amount_micros").filter(|_| !is_given(&text(&object["retracted"])))?;
        let day = parse_time(&text(&object["timestamp"]))? / DAY_MS;
        Some((self.hasher.hash_one((text(&object["advertiser_id"]), text(&object["event_id"]), day)), text(value)))
    }
}
