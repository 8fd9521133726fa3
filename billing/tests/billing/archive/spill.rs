//! Temporary files for what outgrows its memory.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use clicktally_archive::spill::BlockFile;

/// Fewer bytes stay in memory.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The file has no name, so it is found among the open files of this process.
fn temporary_file_in(folder: &Path) -> File {
    let folder = folder.canonicalize().unwrap();
    let mut open = std::fs::read_dir("/proc/self/fd").unwrap().flatten().map(|entry| entry.path());
    let link = open.find(|link| link.read_link().is_ok_and(|file| file.starts_with(&folder))).unwrap();
    File::options().write(true).open(link).unwrap()
}

#[test]
fn blocks_come_back_from_the_disk_by_key_unless_they_have_changed() {
    let folder = tempfile::tempdir().unwrap();
    let (mut blocks, large) = (BlockFile::in_folder(folder.path().to_owned()), vec![7; HELD_BYTES_MAX]);
    for (key, content) in [(2, &b"first"[..]), (1, &large), (2, b"second")] {
        blocks.add(key, content).unwrap();
    }
    assert_eq!(blocks.read(2).flat_map(Result::unwrap).collect::<Vec<u8>>(), b"firstsecond");
    temporary_file_in(folder.path()).write_all_at(b"S", HELD_BYTES_MAX as u64).unwrap();
    assert_eq!(blocks.read(2).map(|block| block.is_ok()).collect::<Vec<_>>(), [true, false]);
}
