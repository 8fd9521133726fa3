//! How a stored click records what capture found.
//!
//! Every release takes a click with any bit of `evidence` off budget and bill, so only `enforce` sets a bit. `observe`
//! puts `"suspected:REASON":null` at the start of the click's `attributes`. No sender can write that, because a field
//! that is `null` is never stored.

use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;

use crate::mode::Mode;
use crate::reason::Reason;

/// The bit of `evidence` for each reason. They are stored, so they never change. Bit 1 is a robot's.
pub const BITS: [(Reason, u32); 4] =
    [(Reason::MissingToken, 2), (Reason::ForgedToken, 4), (Reason::DeniedAddress, 8), (Reason::DeniedUser, 16)];

const MARK_START: &str = "{\"suspected:";
const MARK_END: &str = "\":null";

/// What capture found in a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InlineMark {
    pub reason: Reason,
    /// The click is off budget and bill.
    pub is_enforced: bool,
}

/// Records a reason of [`BITS`] in a click.
pub fn mark(click: &mut Click, reason: Reason, mode: Mode) {
    let Some((_, bit)) = BITS.into_iter().find(|(known, _)| *known == reason) else { return };
    match mode {
        Mode::Off => {}
        Mode::Enforce => click.evidence |= bit,
        Mode::Observe => {
            let rest = click.attributes.strip_prefix('{').map_or("}".to_owned(), |fields| format!(",{fields}"));
            click.attributes = format!("{MARK_START}{}{MARK_END}{rest}", reason.as_str());
        }
    }
}

/// The inline reason of a stored click, which includes declared robots. `None`: capture found nothing.
pub fn of_click(evidence: u32, user_agent: impl AsRef<[u8]>, attributes: impl AsRef<[u8]>) -> Option<InlineMark> {
    if is_invalid(evidence, user_agent.as_ref()) {
        return Some(InlineMark { reason: of_evidence(evidence).unwrap_or(Reason::Robot), is_enforced: true });
    }
    observed(attributes).map(|reason| InlineMark { reason, is_enforced: false })
}

/// The reason of enforced evidence. A bit of a later release counts as a robot's.
pub fn of_evidence(evidence: u32) -> Option<Reason> {
    let named = BITS.into_iter().find(|(_, bit)| evidence & bit != 0).map(|(reason, _)| reason);
    named.or((evidence != 0).then_some(Reason::Robot))
}

/// The reason that `observe` recorded in a click's attributes.
pub fn observed(attributes: impl AsRef<[u8]>) -> Option<Reason> {
    let mark = attributes.as_ref().strip_prefix(MARK_START.as_bytes())?;
    BITS.into_iter().map(|(reason, _)| reason).find(|reason| {
        mark.strip_prefix(reason.as_str().as_bytes()).is_some_and(|rest| rest.starts_with(MARK_END.as_bytes()))
    })
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::json_object::JsonObject;

    use super::*;

    #[test]
    fn only_enforce_takes_a_click_off_the_bill_and_both_modes_keep_the_reason() {
        for (reason, _) in BITS {
            for (mode, is_enforced) in [(Mode::Off, None), (Mode::Observe, Some(false)), (Mode::Enforce, Some(true))] {
                for attributes in ["", r#"{"publisher":"news"}"#] {
                    let mut click = Click { attributes: attributes.to_owned(), ..Click::default() };
                    mark(&mut click, reason, mode);
                    let expected = is_enforced.map(|is_enforced| InlineMark { reason, is_enforced });
                    assert_eq!(of_click(click.evidence, "", &click.attributes), expected);
                    assert_eq!(click.evidence != 0, mode == Mode::Enforce);
                    if !click.attributes.is_empty() {
                        assert_eq!(JsonObject::read(click.attributes.as_bytes()).unwrap().others().json, attributes);
                    }
                }
            }
        }
    }

    #[test]
    fn a_sender_cannot_write_a_mark() {
        let name = format!("suspected:{}", Reason::DeniedUser.as_str());
        for sent in [r#"{"N":null}"#, r#"{"N": null ,"z":1}"#, r#"{"N":"null"}"#, r#"{"N\":null,\"":1}"#] {
            let stored = JsonObject::read(sent.replace('N', &name).as_bytes()).unwrap().others().json;
            assert_eq!(observed(&stored), None, "{stored}");
        }
    }
}
