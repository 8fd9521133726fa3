use clicktally_embedded::log_file::LogFile;

#[test]
fn only_the_last_two_files_are_kept_also_across_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.log");
    for lines in ["abc", "defg"] {
        let mut log = LogFile::open(&path, 2).unwrap();
        lines.bytes().for_each(|line| log.add(&[line]).unwrap());
    }
    let read = |name| std::fs::read_to_string(folder.path().join(name)).unwrap();
    assert_eq!(["node.log.1", "node.log"].map(read), ["ef", "g"]);
}
