//! `audit.node_rules`: the rules of money and deletion in the file of each member.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::NodeId;
use sqlx::types::Json;

use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

/// It added the table.
pub const RULES_MIGRATION: i64 = 98;

/// Values by `section.key`.
pub type Rules = BTreeMap<String, serde_json::Value>;
pub type NodeRules = BTreeMap<NodeId, Rules>;

#[clicktally_proto::boxed]
pub async fn node_rules(database: &Database) -> Result<NodeRules, DatabaseError> {
    let rows: Vec<(i64, Json<Rules>)> =
        sqlx::query_as("SELECT node, rules FROM audit.node_rules").fetch_all(database.pool()).await?;
    rows.into_iter().map(|(node, Json(rules))| Ok((from_bigint(node, "node")?, rules))).collect()
}

#[clicktally_proto::boxed]
pub async fn record_rules(database: &Database, node: NodeId, rules: &Rules) -> Result<(), DatabaseError> {
    let record =
        sqlx::query("INSERT INTO audit.node_rules VALUES ($1, $2) ON CONFLICT (node) DO UPDATE SET rules = $2");
    Ok(record.bind(to_bigint(node, "node")?).bind(Json(rules)).execute(database.pool()).await.map(drop)?)
}

#[clicktally_proto::boxed]
pub async fn forget_rules(database: &Database, node: NodeId) -> Result<(), DatabaseError> {
    let forget = sqlx::query("DELETE FROM audit.node_rules WHERE node = $1");
    Ok(forget.bind(to_bigint(node, "node")?).execute(database.pool()).await.map(drop)?)
}
