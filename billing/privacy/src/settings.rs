//! What this crate needs of a node's configuration.

use clicktally_kafka::KafkaConnection;
use clicktally_proto::identity::shard_key::Partitioner;

use crate::log_lifetime::OtherCopies;

#[derive(Clone)]
pub struct PrivacySettings {
    /// A folder or a bucket. It is opened when it is needed.
    pub archive_location: String,
    pub log: KafkaConnection,
    pub partitioner: Partitioner,
    /// For how many days personal fields are kept. 0: for ever.
    pub personal_days: u32,
    /// For how many days whole archive files are kept. 0: for ever.
    pub archive_days: u32,
    pub other_copies: OtherCopies,
    /// The reason why this node rejects all requests, if it is in a secondary region.
    pub refusal: Option<String>,
}
