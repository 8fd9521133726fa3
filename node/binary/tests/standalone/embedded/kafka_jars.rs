use clicktally_embedded::kafka_jars::difference;

/// The hash is that of "abc".
const PINS: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad  kafka.jar\n";

#[test]
fn a_missing_a_changed_and_a_further_jar_are_each_named() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        difference(folder.path(), PINS)
    };
    assert!(write("notes.txt", "").unwrap().starts_with("kafka.jar cannot be read"));
    assert!(write("kafka.jar", "abd").unwrap().starts_with("kafka.jar has the SHA-256"));
    assert_eq!(write("kafka.jar", "abc"), None);
    assert_eq!(write("other.JAR", "abc").unwrap(), "other.JAR is not a pinned jar");
}
