//! The id of the cluster in a node's data folder.

use clicktally_node::jobs::cluster_file::{read, write};
use clicktally_proto::identity::cluster_id::ClusterId;

#[test]
fn an_id_is_read_back_and_a_damaged_file_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(read(folder.path()).unwrap(), None);
    for cluster in [ClusterId([7; 16]), ClusterId([9; 16])] {
        write(folder.path(), cluster).unwrap();
        assert_eq!(read(folder.path()).unwrap(), Some(cluster));
    }
    std::fs::write(folder.path().join("cluster-id"), "7").unwrap();
    assert!(read(folder.path()).is_err());
}
