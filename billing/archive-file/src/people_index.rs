//! An index that tells which of some files may hold a person. Pure.
//!
//! Each file has a Bloom filter of its marks (Bloom 1970). All filters are cut into the same number of sections, and the
//! bits of one mark lie in one section. An object has the first section of every filter, then the second, and so on. So
//! a search reads the header and one section for each person, however many files there are.
//!
//! ```text
//! sections: u32 | files: u32 | for each file its id: 16 bytes, and its words in a section: u32 | CRC-32C
//! for each section: the words of each file | CRC-32C
//! ```

use std::ops::Range;

/// The filter's bits per mark. With ten bits set for each mark, the false-positive rate is one file in 800.
const BITS_PER_MARK: u64 = 14;
const BITS_SET: u64 = 10;
/// A click has two marks of its user, and one of its address.
const MARKS_PER_ROW: u64 = 3;
/// Bytes per file in each section. A smaller filter would have more false positives.
const SECTION_BYTES_PER_FILE: u64 = 128;
const SECTION_BYTES_MIN: u64 = 1_024;
const WORD_BYTES: usize = 8;
const SUM_BYTES: usize = 4;
const ENTRY_BYTES: usize = size_of::<FileId>() + 4;

/// Identifies a file's content together with the key that its marks were computed with.
pub type FileId = [u8; 16];

/// The header of an index. It tells a search which bytes to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    sections: u32,
    /// Each file's id, and the size of its filter in one section, in bytes.
    files: Vec<(FileId, usize)>,
}

fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, sum) = bytes.split_last_chunk()?;
    (crc32c::crc32c(content) == u32::from_le_bytes(*sum)).then_some(content)
}

fn append_sum(object: &mut Vec<u8>, from: usize) {
    object.extend_from_slice(&crc32c::crc32c(&object[from..]).to_le_bytes());
}

fn section_of(mark: u64, sections: u32) -> usize {
    (((mark >> 32) * u64::from(sections)) >> 32) as usize
}

/// The byte index and bit mask of each of a mark's bits, in a Bloom filter of `bytes` bytes.
fn bits_of(mark: u64, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    (1..=BITS_SET).map(move |round| {
        // The finaliser of SplitMix64 (Steele, Lea and Flood 2014).
        let mut mixed = mark.wrapping_add(round.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let bit = ((mixed >> 32) * (bytes as u64 * 8)) >> 32;
        (bit as usize / 8, 1 << (bit % 8))
    })
}

impl Header {
    /// The length in bytes of a header for this number of files.
    pub fn bytes_for(files: usize) -> usize {
        8 + files * ENTRY_BYTES + SUM_BYTES
    }

    /// Parses the header from the first bytes of an index. `None` if it is damaged or longer than `bytes`.
    pub fn read(bytes: &[u8]) -> Option<Header> {
        let number = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
        let (sections, files) = (number(0)?, number(4)? as usize);
        checked(bytes.get(..Header::bytes_for(files))?)?;
        let file =
            |at: usize| Some((*bytes[at..].first_chunk()?, number(at + size_of::<FileId>())? as usize * WORD_BYTES));
        let files = (0..files).map(|place| file(8 + place * ENTRY_BYTES)).collect::<Option<_>>()?;
        Some(Header { sections, files })
    }

    fn range_of(&self, section: usize) -> Range<usize> {
        let length = self.files.iter().map(|(_, bytes)| bytes).sum::<usize>() + SUM_BYTES;
        let from = Header::bytes_for(self.files.len()) + section * length;
        from..from + length
    }

    /// `marks` are in order. Returns the bytes of each section that is needed, with its marks.
    pub fn sections_for<'a>(&self, marks: &'a [u64]) -> Vec<(Range<usize>, &'a [u64])> {
        let section = |mark: &u64| section_of(*mark, self.sections);
        let groups = marks.chunk_by(|one, next| section(one) == section(next));
        groups.map(|marks| (self.range_of(section(&marks[0])), marks)).collect()
    }

    pub fn has(&self, file: &FileId) -> bool {
        self.files.iter().any(|(id, _)| id == file)
    }

    /// The files that may have one of the marks of this section. `None`: the section is damaged.
    pub fn matches(&self, section: &[u8], marks: &[u64]) -> Option<Vec<FileId>> {
        let (mut rest, mut found) = (checked(section)?, Vec::new());
        for (id, bytes) in &self.files {
            let filter = rest.split_off(..*bytes)?;
            let may_have = |mark: &u64| bits_of(*mark, *bytes).all(|(byte, bit)| filter[byte] & bit != 0);
            found.extend((*bytes > 0 && marks.iter().any(may_have)).then_some(*id));
        }
        Some(found)
    }
}

/// A whole index in memory.
#[derive(Debug)]
pub struct PeopleIndex {
    sections: u32,
    /// Each file's filter, with its sections concatenated.
    filters: Vec<(FileId, Vec<u8>)>,
}

impl PeopleIndex {
    /// An empty index, sized for the expected numbers of files and rows.
    pub fn new(files: usize, rows: u64) -> PeopleIndex {
        let section_bytes = (files as u64 * SECTION_BYTES_PER_FILE).max(SECTION_BYTES_MIN);
        let sections = (rows * MARKS_PER_ROW * BITS_PER_MARK / 8 / section_bytes).max(1);
        PeopleIndex { sections: u32::try_from(sections).unwrap_or(u32::MAX), filters: Vec::new() }
    }

    /// Loads a stored index, keeping only the filters of the `wanted` files. `None` if the index is damaged.
    pub fn read(object: &[u8], wanted: &[FileId]) -> Option<PeopleIndex> {
        let header = Header::read(object)?;
        let mut filters = Vec::from_iter(header.files.iter().map(|(id, _)| (*id, Vec::new())));
        for section in 0..header.sections as usize {
            let mut rest = checked(object.get(header.range_of(section))?)?;
            for ((_, filter), (_, bytes)) in filters.iter_mut().zip(&header.files) {
                filter.extend_from_slice(rest.split_off(..*bytes)?);
            }
        }
        filters.retain(|(id, _)| wanted.contains(id));
        Some(PeopleIndex { sections: header.sections, filters })
    }

    pub fn has(&self, file: &FileId) -> bool {
        self.filters.iter().any(|(id, _)| id == file)
    }

    /// Adds a file's filter. `marks` must be distinct.
    pub fn add(&mut self, file: FileId, marks: &[u64]) {
        let words = (marks.len() as u64 * BITS_PER_MARK).div_ceil(64 * u64::from(self.sections));
        let bytes = words as usize * WORD_BYTES;
        let mut filter = vec![0; bytes * self.sections as usize];
        for &mark in marks {
            let section = &mut filter[section_of(mark, self.sections) * bytes..][..bytes];
            bits_of(mark, bytes).for_each(|(byte, bit)| section[byte] |= bit);
        }
        self.filters.push((file, filter));
    }

    pub fn write(&self) -> Vec<u8> {
        let number = |count: usize| u32::try_from(count).expect("a chunk is far smaller").to_le_bytes();
        let in_section = |filter: &[u8]| filter.len() / self.sections as usize;
        let mut object = [self.sections.to_le_bytes(), number(self.filters.len())].concat();
        for (id, filter) in &self.filters {
            object.extend(id.iter().chain(&number(in_section(filter) / WORD_BYTES)));
        }
        append_sum(&mut object, 0);
        for section in 0..self.sections as usize {
            let from = object.len();
            for (_, filter) in &self.filters {
                object.extend_from_slice(&filter[section * in_section(filter)..][..in_section(filter)]);
            }
            append_sum(&mut object, from);
        }
        object
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(people: Range<u64>) -> Vec<u64> {
        let mut marks = Vec::from_iter(people.map(|person| person.wrapping_mul(0xd134_2543_de82_ef95).rotate_left(17)));
        marks.sort_unstable();
        marks
    }

    fn files_with(object: &[u8], person: u64) -> Option<Vec<u8>> {
        let (header, mark) = (Header::read(object)?, marks(person..person + 1));
        let (range, marks) = header.sections_for(&mark).pop()?;
        Some(header.matches(&object[range], marks)?.into_iter().map(|id| id[0]).collect())
    }

    fn three_files() -> Vec<u8> {
        let mut index = PeopleIndex::new(3, 10_000);
        for (file, people) in [(1, 0..20_000), (2, 0..0), (3, 19_000..30_000)] {
            index.add([file; 16], &marks(people));
        }
        index.write()
    }

    #[test]
    fn every_file_of_a_person_is_found_and_hardly_another() {
        let object = three_files();
        for person in (0..30_000).step_by(7) {
            let found = files_with(&object, person).unwrap();
            assert!((person >= 20_000 || found.contains(&1)) && (person < 19_000 || found.contains(&3)), "{person}");
        }
        let errors: usize = (40_000..50_000).map(|stranger| files_with(&object, stranger).unwrap().len()).sum();
        assert!(errors < 60, "{errors} of 20,000");
    }

    #[test]
    fn a_file_that_is_gone_leaves_the_index_and_the_others_stay() {
        let object = PeopleIndex::read(&three_files(), &[[3; 16], [4; 16]]).unwrap().write();
        assert_eq!((files_with(&object, 5), files_with(&object, 19_500)), (Some(vec![]), Some(vec![3])));
    }

    #[test]
    fn damage_hides_nobody() {
        let whole = three_files();
        for place in (0..whole.len()).step_by(997) {
            let mut object = whole.clone();
            object[place] = !object[place];
            assert!(PeopleIndex::read(&object, &[]).is_none());
            assert!((0..200).all(|person| files_with(&object, person).is_none_or(|found| found.contains(&1))));
        }
    }
}
