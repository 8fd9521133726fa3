//! How revisions of two clusters compare.

use clicktally_database::audit::generation::{Generation, Owners, REVISION_END};
use clicktally_proto::identity::cluster_id::ClusterId;

fn numbered(generation: i16) -> Generation {
    Generation::of(i64::from(generation) * REVISION_END.cast_signed())
}

#[test]
fn every_revision_of_a_later_cluster_is_above_all_of_an_earlier_one() {
    let highest = REVISION_END - 1;
    let [first, second] = [numbered(0), numbered(1)];
    assert_eq!(first.store(7).unwrap(), 7, "what the first cluster stored is as it was before there were ids");
    assert!(second.store(1).unwrap() > first.store(highest).unwrap());
    assert!(second.store(2).unwrap() > second.store(1).unwrap());
    for (generation, revision) in [(first, 0), (second, 1), (numbered(i16::MAX), highest)] {
        let stored = generation.store(revision).unwrap();
        assert_eq!((Generation::of(stored), generation.revision(stored)), (generation, Some(revision)));
        assert_eq!(numbered(5).revision(stored), None);
    }
    assert!(first.store(highest + 1).is_err() && first.store(u64::MAX).is_err());
    assert!(numbered(i16::MAX).next().is_err());
}

#[test]
fn a_row_belongs_to_the_newest_generation_of_its_cluster() {
    let [one, two, stranger] = [1, 2, 3].map(|byte| Some(ClusterId([byte; 16])));
    let owners = Owners(vec![None, one, two, one]);
    assert_eq!(owners.newest(), Some((numbered(3), one)));
    let found = [None, one, two, stranger].map(|cluster| owners.generation_of(cluster));
    assert_eq!(found, [Some(numbered(0)), Some(numbered(3)), Some(numbered(2)), None]);
    assert_eq!((Owners::default().newest(), Owners::default().generation()), (None, numbered(0)));
}
