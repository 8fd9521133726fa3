//! What to do with a file that is not the file of a known part: facts in, decision out.
//!
//! A file that shares content with a known part gets that part's event ids, and only what is proven equal is skipped.
//! So a copy costs at most some repeats, which the cluster counts once.

use super::log_names::Role;

/// The known part that has the same opening and shares the most with the file.
#[derive(Debug, Clone, Copy)]
pub struct Relative {
    /// The file has all that was read of the part.
    pub is_continued: bool,
    /// The part's own file still exists.
    pub has_file: bool,
    /// The part repeats one line, and was just renamed by a rotation. The next part may well begin with that line.
    pub is_repetitive_rotation: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct Facts {
    pub role: Role,
    pub relative: Option<Relative>,
    /// It, or the file that it is a copy of, was rotated before its log was first watched.
    pub is_history: bool,
    /// It has not changed for a while, or was waited for long enough.
    pub is_steady: bool,
    /// Its first bytes may mislead: it is compressed, lacks an opening, or replaces a file that is gone.
    pub may_be_unfinished: bool,
    /// A part of its log is in another file with the role [`Role::Numbered`].
    pub is_numbering_proven: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// It has nothing to do with the logs.
    Ignore,
    /// Remember it, so that it is not read under another name either.
    History,
    /// It may be a copy that is still being written.
    Wait,
    /// Go on behind what it shares with its relative, under the same event ids.
    Resume,
    /// Read all of it, under event ids of its own.
    New,
    /// The same, although it begins as its relative does. This is a doubt.
    Twin,
    /// It may be a rotation or another log, and is not read. This is a doubt.
    Unsure,
}

pub fn decide(facts: Facts) -> Decision {
    let must_wait = facts.relative.is_some() || facts.may_be_unfinished || facts.role == Role::Numbered;
    match (facts.role, facts.relative) {
        (_, Some(Relative { is_continued: true, has_file: false, .. })) => Decision::Resume,
        (Role::Other, None | Some(Relative { is_continued: false, .. })) => Decision::Ignore,
        (Role::Rotation | Role::Numbered, None) if facts.is_history => Decision::History,
        _ if must_wait && !facts.is_steady => Decision::Wait,
        (Role::Named, Some(Relative { is_repetitive_rotation: true, .. })) => Decision::Twin,
        (_, Some(_)) => Decision::Resume,
        (Role::Numbered, None) if !facts.is_numbering_proven => Decision::Unsure,
        (_, None) => Decision::New,
    }
}
