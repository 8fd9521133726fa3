//! The formats of snapshots, and which of them a group may write. Every format from [`FORMAT_MIN`] on is read.
//!
//! A snapshot travels to members that run older builds, and stays on the disk of a node that may be downgraded. So a
//! new format is read first and written later: only once every registered node has announced the command level whose
//! builds read it. The choice depends on the state alone, so replicas write equal bytes (CT-3).

/// A version of the layout of snapshots and of what is in their chunks.
struct Format {
    number: u16,
    /// Builds of this command level and above read the format.
    level: u16,
}

/// The formats that are written, oldest first. Append a format when a chunk changes its contents or the head gets a field ([`crate::head`]). Its
/// level is that of the build that introduces it, which must be above the newest released level. Add a golden file of
/// the new format; the tests in `golden.rs` fail without it.
const FORMATS: &[Format] = &[Format { number: 8, level: 9 }, Format { number: 9, level: 10 }];

/// The newest format that this build reads.
#[cfg(test)]
pub(super) const FORMAT: u16 = FORMATS[FORMATS.len() - 1].number;
/// The oldest format that this build reads.
pub(super) const FORMAT_MIN: u16 = 3;

/// The newest format that every build of a command level reads. Every supported build reads the first one, also if
/// it has not announced its level yet.
pub(super) fn newest_of_level(level: u16) -> u16 {
    FORMATS.iter().rev().find(|format| format.level <= level).unwrap_or(&FORMATS[0]).number
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::COMMAND_LEVEL_MIN;

    use super::*;

    #[test]
    fn formats_and_their_levels_ascend_and_the_oldest_build_reads_the_first() {
        assert_eq!(FORMATS[0].level, COMMAND_LEVEL_MIN);
        for (one, next) in FORMATS.iter().zip(&FORMATS[1..]) {
            assert!(one.number + 1 == next.number && one.level < next.level, "format {}", next.number);
        }
    }

    #[test]
    fn a_level_reads_every_format_up_to_its_own() {
        assert_eq!((newest_of_level(1), newest_of_level(COMMAND_LEVEL_MIN)), (8, 8));
        assert_eq!(newest_of_level(u16::MAX), FORMAT);
    }
}
