//! Identities: ids and their texts, the partitioner that derives group, salt and shard from them, and packed sets of
//! counted ids.

pub mod cluster_id;
pub mod id_key;
pub mod id_text;
pub mod ids;
pub mod log_id;
pub mod near_id;
pub mod seen_ids;
pub mod shard_key;
pub mod text_list;
