//! What a file of a log is, and what has happened to it: facts in, decision out.

use super::head::Head;

/// A part of the log that a file may be.
#[derive(Debug, Clone, Copy)]
pub struct KnownPart<'a> {
    pub inode: u64,
    pub head: &'a Head,
    /// True if its own file is still there, or is held open.
    pub has_file: bool,
}

/// What a file is. The numbers are places in the list of known parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recognised {
    /// A known part, perhaps under another name, or as the copy that is left of it.
    Part(usize),
    /// A copy of a part whose own file is there. It has nothing that the other one lacks.
    CopyOf(usize),
    New,
}

/// `beginning`: the first bytes of the file, decompressed. `is_current`: the file has the log's own name, and a copy
/// never gets that. `known`: the parts of the same log.
pub fn recognise(inode: u64, beginning: &[u8], is_current: bool, known: &[KnownPart<'_>]) -> Recognised {
    let mut best: Option<(u8, usize)> = None;
    for (place, part) in known.iter().enumerate().filter(|(_, part)| part.head.begins(beginning)) {
        let rank = match (part.inode == inode, part.has_file) {
            (true, _) => 2,
            (false, false) => 1,
            (false, true) => 0,
        };
        // The longer head says more.
        let is_better = best.is_none_or(|(best_rank, best_place)| {
            (rank, part.head.is_longer_than(known[best_place].head)) > (best_rank, false)
        });
        if is_better {
            best = Some((rank, place));
        }
    }
    match best {
        // Two parts may begin alike, if a client sends the same request many times within a second.
        Some((0, _)) if is_current => Recognised::New,
        Some((0, place)) => Recognised::CopyOf(place),
        Some((_, place)) => Recognised::Part(place),
        None => Recognised::New,
    }
}

/// What has happened to a file that is held open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    None,
    Grown,
    /// It was truncated, and perhaps written again. What was read just now belongs to another part.
    Replaced,
}

/// `begins_as_before`: the file still has the first bytes that the part had. Look at them after its size and its bytes
/// were read, so that a truncation in between is noticed.
pub fn change(read_to: u64, size: u64, begins_as_before: bool) -> Change {
    if size < read_to || !begins_as_before {
        return Change::Replaced;
    }
    if size > read_to { Change::Grown } else { Change::None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_part_is_found_again_by_its_inode_or_as_what_is_left_of_it() {
        let (first, second) = (Head::of(b"one\n"), Head::of(b"two\n"));
        let known = |has_file| {
            [KnownPart { inode: 1, head: &first, has_file }, KnownPart { inode: 2, head: &second, has_file: true }]
        };
        assert_eq!(recognise(1, b"one\nmore\n", false, &known(true)), Recognised::Part(0), "renamed");
        assert_eq!(
            recognise(9, b"one\nmore\n", false, &known(true)),
            Recognised::CopyOf(0),
            "compression is under way"
        );
        assert_eq!(recognise(9, b"one\nmore\n", true, &known(true)), Recognised::New, "it begins as the part before");
        assert_eq!(recognise(9, b"one\nmore\n", false, &known(false)), Recognised::Part(0), "compressed");
        assert_eq!(recognise(1, b"three\n", false, &known(false)), Recognised::New, "the inode was reused");
        assert_eq!(recognise(1, b"two\n", false, &known(false)), Recognised::CopyOf(1));
    }

    #[test]
    fn the_longer_of_two_equal_heads_decides() {
        let (short, long) = (Head::of(b"one\n"), Head::of(b"one\ntwo\n"));
        let known = [
            KnownPart { inode: 1, head: &short, has_file: false },
            KnownPart { inode: 2, head: &long, has_file: false },
        ];
        assert_eq!(recognise(9, b"one\ntwo\nthree\n", false, &known), Recognised::Part(1));
        assert_eq!(recognise(9, b"one\nthree\n", false, &known), Recognised::Part(0));
    }

    #[test]
    fn a_truncated_file_is_noticed_also_after_it_has_grown_past_the_old_size() {
        assert_eq!(change(10, 10, true), Change::None);
        assert_eq!(change(10, 11, true), Change::Grown);
        assert_eq!(change(10, 9, true), Change::Replaced);
        assert_eq!(change(10, 500, false), Change::Replaced);
    }

    proptest! {
        /// A file is never taken for a part with other first bytes, and a copy is never read beside its part.
        #[test]
        fn a_file_is_only_ever_a_part_with_its_own_beginning(
            known in prop::collection::vec((0_u64..4, "[ab]{0,4}", any::<bool>()), 0..6),
            inode in 0_u64..4, beginning in "[ab]{0,6}", is_current in any::<bool>(),
        ) {
            let heads: Vec<Head> = known.iter().map(|(_, text, _)| Head::of(text.as_bytes())).collect();
            let parts: Vec<KnownPart<'_>> = known
                .iter()
                .zip(&heads)
                .map(|((inode, _, has_file), head)| KnownPart { inode: *inode, head, has_file: *has_file })
                .collect();
            match recognise(inode, beginning.as_bytes(), is_current, &parts) {
                Recognised::Part(place) => {
                    prop_assert!(beginning.starts_with(&known[place].1));
                    prop_assert!(parts[place].inode == inode || !parts[place].has_file);
                }
                Recognised::CopyOf(place) => prop_assert!(!is_current && beginning.starts_with(&known[place].1)),
                Recognised::New => {
                    let mut alike = parts.iter().zip(&known).filter(|(_, (_, text, _))| beginning.starts_with(text));
                    prop_assert!(alike.all(|(part, _)| is_current && part.has_file && part.inode != inode));
                }
            }
        }
    }
}
