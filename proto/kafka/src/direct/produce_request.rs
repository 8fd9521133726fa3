//! One request with the records of many partitions, and which of them its answer acknowledges. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use bytes::{BufMut, Bytes, BytesMut};
use clicktally_proto::click_log::OutRecord;
use clicktally_proto::event_time::UnixMillis;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record, RecordBatchEncoder,
    RecordEncodeOptions, TimestampType,
};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::broker_connection::{BrokerError, protocol};

/// The broker answers once every replica in sync has the records.
const ACKS_ALL: i16 = -1;
/// How long the broker may wait for its replicas. It is less than we wait for the broker.
const REPLICAS_TIMEOUT_MS: i32 = 5_000;
/// A smaller batch is not compressed. Preparing the codec, here and in each reader, would cost more than its bytes do.
const COMPRESSED_BYTES_MIN: usize = 4 * 1024;

/// Keeps the order of the records within each partition.
///
/// # Panics
/// If a record names no partition.
pub(super) fn request<'a>(
    topic: &TopicName,
    records: impl Iterator<Item = &'a OutRecord>,
    now_ms: UnixMillis,
) -> Result<ProduceRequest, BrokerError> {
    let mut by_partition: BTreeMap<i32, Vec<&OutRecord>> = BTreeMap::new();
    for record in records {
        by_partition.entry(record.partition.expect("only a partition has a leader")).or_default().push(record);
    }
    let part = |(partition, records): (i32, Vec<&OutRecord>)| {
        Ok(PartitionProduceData::default().with_index(partition).with_records(Some(batch(&records, now_ms)?)))
    };
    let parts = by_partition.into_iter().map(part).collect::<Result<_, BrokerError>>()?;
    let topic = TopicProduceData::default().with_name(topic.clone()).with_partition_data(parts);
    Ok(ProduceRequest::default().with_acks(ACKS_ALL).with_timeout_ms(REPLICAS_TIMEOUT_MS).with_topic_data(vec![topic]))
}

fn batch(records: &[&OutRecord], now_ms: UnixMillis) -> Result<Bytes, BrokerError> {
    let record = |(place, out): (i32, &&OutRecord)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: place.into(),
        // The encoder begins another batch where the two do not rise together. It writes only the first sequence.
        sequence: NO_SEQUENCE + place,
        timestamp: now_ms.cast_signed(),
        key: Some(Bytes::copy_from_slice(&out.key)),
        value: Some(Bytes::copy_from_slice(&out.value)),
        headers: Default::default(),
    };
    let bytes: usize = records.iter().map(|record| record.value.len()).sum();
    let compression = if bytes < COMPRESSED_BYTES_MIN { Compression::None } else { Compression::Lz4 };
    let compress = |plain: &mut BytesMut, into: &mut BytesMut, _| Ok(write_lz4(plain, into)?);
    let records: Vec<Record> = (0..).zip(records).map(record).collect();
    let mut batch = BytesMut::with_capacity(bytes + bytes / 4 + 128);
    let (options, compress) =
        (RecordEncodeOptions { version: 2, compression }, (compression == Compression::Lz4).then_some(compress));
    RecordBatchEncoder::encode_with_custom_compression(&mut batch, &records, &options, compress).map_err(protocol)?;
    Ok(batch.freeze())
}

fn write_lz4(plain: &[u8], into: &mut BytesMut) -> std::io::Result<()> {
    // Every reader sets aside memory for a whole block.
    let mut frame = FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), into.writer());
    frame.write_all(plain)?;
    Ok(frame.try_finish()?)
}

/// What a broker has answered. By default it has acknowledged nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Acknowledged {
    partitions: BTreeSet<i32>,
    /// Why some partition is not among them.
    pub(super) refusal: Option<ResponseError>,
}

impl Acknowledged {
    /// An acknowledgement counts only if it has an offset.
    pub(super) fn by(answer: &ProduceResponse) -> Acknowledged {
        let parts = || answer.responses.iter().flat_map(|topic| &topic.partition_responses);
        let written = parts().filter(|part| part.error_code == 0 && part.base_offset >= 0);
        Acknowledged {
            partitions: written.map(|part| part.index).collect(),
            refusal: parts().find_map(|part| ResponseError::try_from_code(part.error_code)),
        }
    }

    pub(super) fn has(&self, record: &OutRecord) -> bool {
        record.partition.is_some_and(|partition| self.partitions.contains(&partition))
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click_log::RAW_CLICKS;
    use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

    use super::*;

    fn record(partition: i32) -> OutRecord {
        OutRecord { topic: RAW_CLICKS, partition: Some(partition), key: Vec::new(), value: vec![b'x'; 1_000] }
    }

    #[test]
    fn a_request_waits_for_all_replicas_and_compresses_only_large_batches() {
        let records = [3, 1, 3, 3, 3, 3].map(record);
        let request = request(&TopicName::default(), records.iter(), 1).unwrap();
        assert_eq!(request.acks, -1);
        let [small, large] = &request.topic_data[0].partition_data[..] else { panic!("one part for each partition") };
        let bytes = |part: &PartitionProduceData| part.records.as_ref().unwrap().len();
        assert_eq!((small.index, large.index), (1, 3));
        assert!(bytes(small) > 1_000 && bytes(large) < 1_000, "{} and {}", bytes(small), bytes(large));
    }

    #[test]
    fn only_a_partition_with_an_offset_and_no_error_is_acknowledged() {
        let refusal = ResponseError::NotEnoughReplicasAfterAppend;
        let part = |(index, code, offset)| {
            PartitionProduceResponse::default().with_index(index).with_error_code(code).with_base_offset(offset)
        };
        let parts = [(0, 0, 0), (1, refusal.code(), 7), (2, 0, -1)].map(part).to_vec();
        let topic = TopicProduceResponse::default().with_partition_responses(parts);
        let acknowledged = Acknowledged::by(&ProduceResponse::default().with_responses(vec![topic]));
        assert_eq!([0, 1, 2, 3].map(|partition| acknowledged.has(&record(partition))), [true, false, false, false]);
        assert_eq!(acknowledged.refusal, Some(refusal));
    }
}
