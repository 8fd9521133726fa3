//! What the log gets of a file that was cut off or damaged.

use clicktally_proto::click_log::OutRecord;
use clicktally_spool::Spool;

use super::{drained_from, keep, record};

/// They have one partition, so the log gets them in order.
const NUMBERS: [u8; 3] = [1, 3, 5];

async fn sound_file() -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    keep(folder.path(), &NUMBERS).await.unwrap();
    std::fs::read(std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path()).unwrap()
}

/// The records of a file, and whether it is reported as damaged.
async fn read(file: &[u8]) -> (Vec<OutRecord>, bool) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(format!("{:020}.clicks", 1)), file).unwrap();
    drained_from(Spool::open(folder.path(), 0).unwrap(), None).await
}

#[tokio::test(start_paused = true)]
async fn a_file_that_ends_anywhere_has_its_whole_records_and_is_not_damaged() {
    let (records, bytes) = (NUMBERS.map(record), sound_file().await);
    for end in 0..=bytes.len() {
        let whole = records[..end / (bytes.len() / 3)].to_vec();
        assert_eq!(read(&bytes[..end]).await, (whole, false), "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_flipped_bit_is_noticed_and_costs_one_record() {
    let (records, sound) = (NUMBERS.map(record), sound_file().await);
    for bit in 0..sound.len() * 8 {
        let (mut bytes, mut others) = (sound.clone(), records.to_vec());
        bytes[bit / 8] ^= 1 << (bit % 8);
        others.remove(bit / 8 / (sound.len() / 3));
        assert_eq!(read(&bytes).await, (others, true), "{bit}");
    }
}
