use clicktally_chaos::other_cluster::OtherCluster;

#[test]
fn each_host_needs_consent_by_its_name() {
    let mut other = OtherCluster {
        nodes: vec!["http://a:8080".to_owned(), "http://b:8080/".to_owned()],
        brokers: Some("a:9092,k:9092".to_owned()),
        yes_on: vec!["a".to_owned()],
        ..OtherCluster::default()
    };
    let refused = other.check_consent().unwrap_err().to_string();
    assert!(refused.ends_with("--yes-on b,k"), "{refused}");
    other.yes_on = ["a", "b", "k"].map(str::to_owned).to_vec();
    other.check_consent().unwrap();
    other.nodes.push("c:8080".to_owned());
    assert!(other.check_consent().is_err(), "without a scheme the host is not known");
}
