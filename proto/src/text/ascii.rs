//! Tests of short texts, eight bytes at a time. A loop over single bytes costs several times as much, because its
//! length is never as predicted.

/// A 1 in each byte.
const EACH: u64 = 0x0101_0101_0101_0101;

/// Like `<[u8]>::is_ascii`, which is made for long texts.
#[inline]
pub(crate) fn is_ascii(text: &[u8]) -> bool {
    marks_no_byte(text, |word| word)
}

/// Whether the text is ASCII without control characters.
#[inline]
pub(crate) fn is_printable(text: &[u8]) -> bool {
    // These mark a byte that is above 0x7f, below a space, or 0x7f. A borrow or a carry comes from such a byte only.
    marks_no_byte(text, |word| word | word.wrapping_sub(EACH * 0x20) | word.wrapping_add(EACH))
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
        for (length, filler) in (1..=25).flat_map(|length| [(length, b' '), (length, b'~')]) {
            for (place, byte) in (0..length).flat_map(|place| (0..=u8::MAX).map(move |byte| (place, byte))) {
                let mut text = vec![filler; length];
                text[place] = byte;
                assert_eq!(is_ascii(&text), byte.is_ascii(), "{text:?}");
                assert_eq!(is_printable(&text), (b' '..=b'~').contains(&byte), "{text:?}");
            }
        }
    }
}
