//! Stores the string ids behind numeric ids. The first string keeps a numeric id, because the counts of two strings
//! under one id could never be separated.

use clicktally_proto::command::{KeepTexts, Outcome, Rejection, TEXTS_PER_COMMAND_MAX};

use crate::group_state::GroupState;

impl GroupState {
    pub(super) fn keep_texts(&mut self, keep: &KeepTexts) -> Result<Outcome, Rejection> {
        if keep.texts.len() > TEXTS_PER_COMMAND_MAX {
            return Err(Rejection::Limit(format!("{TEXTS_PER_COMMAND_MAX} texts in one command")));
        }
        let is_new = self.id_texts.keep(keep.span, &keep.texts)?;
        Ok(if is_new { Outcome::Done } else { Outcome::AlreadyApplied })
    }
}
