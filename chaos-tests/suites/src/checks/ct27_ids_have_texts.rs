//! CT-27: a group that counts under the id of a text has the text. Without this, an answer shows a number that no user
//! has ever seen.

use clicktally_proto::identity::id_text::is_of_text;
use clicktally_state::group_state::GroupState;

use super::{Invariant, Violation};

/// Looks at every cell that the state holds.
pub fn check(state: &GroupState) -> Option<Violation> {
    let cells = state.windows().iter().flat_map(|(minute, window)| window.cells().map(|cell| (*minute, cell)));
    let mut ids = cells.flat_map(|(minute, (id, _))| [(minute, id.campaign_id), (minute, id.ad_id)]);
    let (minute, id) = ids.find(|(_, id)| is_of_text(*id) && state.text_of(*id).is_none())?;
    let detail = format!("minute {}: the text of id {id} is not there", minute.0);
    Some(Violation { invariant: Invariant::IdsHaveTexts, detail })
}
