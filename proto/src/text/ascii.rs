//! Tests of short texts, eight bytes at a time. A loop over single bytes costs several times as much, because its
//! length is never as predicted.

/// A 1 in each byte.
const EACH: u64 = 0x0101_0101_0101_0101;

/// Like `<[u8]>::is_ascii`, which is made for long texts.
#[inline]
pub(crate) fn is_ascii(text: &[u8]) -> bool {
    let all_of = |words: &[[u8; 8]]| words.iter().fold(0, |all, word| all | u64::from_le_bytes(*word));
    // The words overlap, so that texts of nearly the same length take the same branches.
    let all = match (text.last_chunk::<32>(), text.len().checked_sub(8)) {
        (Some(last), _) => {
            text.as_chunks::<32>().0.iter().chain([last]).fold(0, |all, part| all | all_of(part.as_chunks().0))
        }
        (None, Some(last)) => {
            all_of(&[0, 8, 16, 24].map(|at: usize| text[at.min(last)..].first_chunk().copied().unwrap_or_default()))
        }
        (None, None) => return marks_no_byte(text, |word| word),
    };
    all & (EACH * 0x80) == 0
}

/// Whether the text is ASCII without control characters.
#[inline]
pub(crate) fn is_printable(text: &[u8]) -> bool {
    // These mark a byte that is above 0x7f, below a space, or 0x7f. A borrow or a carry comes from such a byte only.
    marks_no_byte(text, |word| word | word.wrapping_sub(EACH * 0x20) | word.wrapping_add(EACH))
}

/// As [`is_printable`], for a long text.
#[inline]
pub(crate) fn is_all_printable(text: &[u8]) -> bool {
    text.iter().map(|byte| byte.wrapping_sub(b' ')).fold(0, u8::max) <= b'~' - b' '
}

/// A text of up to sixteen bytes as one number, lowest byte first. The bytes behind it are zero.
#[inline(always)]
pub(crate) fn padded(text: &[u8]) -> Option<u128> {
    // The two ends overlap, and agree where they do.
    let ends = |first: u64, last: u64, bytes: usize| u128::from(first) | u128::from(last) << (8 * (text.len() - bytes));
    if let Some((first, last)) = text.first_chunk().zip(text.last_chunk()) {
        return (text.len() <= 16).then(|| ends(u64::from_le_bytes(*first), u64::from_le_bytes(*last), 8));
    }
    Some(match text.first_chunk().zip(text.last_chunk()) {
        Some((first, last)) => ends(u32::from_le_bytes(*first).into(), u32::from_le_bytes(*last).into(), 4),
        None => text.iter().rev().fold(0, |number, byte| number << 8 | u128::from(*byte)),
    })
}

/// `mark` gets words that consist of the bytes of the text, and sets the highest bit of each byte that it refuses. The
/// words overlap, so that none needs padding.
#[inline]
fn marks_no_byte(text: &[u8], mark: impl Fn(u64) -> u64) -> bool {
    let mark = |word: [u8; 8]| mark(u64::from_le_bytes(word));
    let is_clean = |marks: u64| marks & (EACH * 0x80) == 0;
    match (text.last_chunk(), text.first_chunk().zip(text.last_chunk())) {
        // A loop that may end early stays a plain one. Vector code takes longer to begin than these texts take.
        (Some(last), _) => is_clean(mark(*last)) && text.as_chunks().0.iter().all(|word| is_clean(mark(*word))),
        (None, Some((&[a, b, c, d], &[e, f, g, h]))) => is_clean(mark([a, b, c, d, e, f, g, h])),
        (None, None) => text.iter().all(|byte| is_clean(mark([*byte; 8]))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_is_judged_at_every_place_of_a_text_of_any_length() {
        assert!(is_ascii(b"") && is_printable(b""));
        for (length, filler) in (1..=70).flat_map(|length| [(length, b' '), (length, b'~')]) {
            for (place, byte) in (0..length).flat_map(|place| (0..=u8::MAX).map(move |byte| (place, byte))) {
                let mut text = vec![filler; length];
                text[place] = byte;
                assert_eq!(is_ascii(&text), byte.is_ascii(), "{text:?}");
                assert_eq!(is_printable(&text), (b' '..=b'~').contains(&byte), "{text:?}");
                assert_eq!(is_all_printable(&text), is_printable(&text), "{text:?}");
                let number = || text.iter().rev().fold(0, |number, byte| number << 8 | u128::from(*byte));
                assert_eq!(padded(&text), (length <= 16).then(number));
            }
        }
    }
}
