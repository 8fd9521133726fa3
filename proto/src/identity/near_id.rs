//! The id that a sender may have meant by one that does not exist.

use super::id_text::TextId;

const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_. ";

/// `written` if that id `exists` by now. Otherwise the first id that differs from it only in letter case, in the spaces
/// around it, or by one typing error. It asks at most 20,000 times, however many ids exist. A number has no near id:
/// its neighbours are others.
pub fn near_id(written: &str, exists: impl Fn(u64) -> bool) -> Option<String> {
    let trimmed = written.trim();
    let (lower, upper) = (trimmed.to_lowercase(), trimmed.to_uppercase());
    let is_number = trimmed.bytes().all(|byte| byte.is_ascii_digit());
    let mistyped = [trimmed, &lower].into_iter().take(if is_number { 0 } else { 2 }).flat_map(one_error_away);
    let mut candidates = [written.to_owned(), trimmed.to_owned(), lower.clone(), upper].into_iter().chain(mistyped);
    candidates.find(|text| TextId::of(text.as_str()).is_ok_and(|named| exists(named.id)))
}

/// What the sender of an unknown campaign should do, given the result of [`near_id`].
pub fn remedy(near: Option<&str>) -> String {
    let create = "create it with an effective_from before its first click";
    near.map_or(create.to_owned(), |near| format!("did you mean '{near}'?"))
}

/// With one letter left out, swapped with the next, replaced or added.
fn one_error_away(text: &str) -> impl Iterator<Item = String> {
    (0..=text.len()).filter_map(|at| text.split_at_checked(at)).flat_map(|(head, tail)| {
        let mut letters = tail.chars();
        let (first, rest) = (letters.next(), letters.as_str());
        let swapped =
            first.zip(letters.next()).map(|(first, second)| format!("{head}{second}{first}{}", letters.as_str()));
        let typed = LETTERS.chars().flat_map(move |letter| [rest, tail].map(|tail| format!("{head}{letter}{tail}")));
        [format!("{head}{rest}")].into_iter().chain(swapped).chain(typed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letter_case_spaces_and_one_typing_error_are_seen_through() {
        let known = ["spring", "Été-2", "17"].map(|text| TextId::of(text).unwrap().id);
        let near = |written| near_id(written, |id| known.contains(&id));
        for written in ["spring", "Spring", "SPRING", " spring", "sprng", "sprign", "springs", "Sprung"] {
            assert_eq!(near(written).as_deref(), Some("spring"), "{written}");
        }
        assert_eq!(
            ["Été_2", "17 ", "18", "summer"].map(near),
            [Some("Été-2".to_owned()), Some("17".to_owned()), None, None]
        );
    }
}
