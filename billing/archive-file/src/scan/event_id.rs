//! An event id in a record. Most ids are numbers or UUIDs, and take about half a byte for each character.

/// The first 15 characters take one nibble. The others take [`ESCAPE`] and a second nibble.
const ALPHABET: &[u8; 30] = b"0123456789abcdef-_:.ABCDEFtvkl";
const ESCAPE: u8 = 15;
const ABSENT: u8 = u8::MAX;
/// For each byte, its index in the alphabet.
static INDEXES: [u8; 256] = {
    let mut indexes = [ABSENT; 256];
    let mut index = 0;
    while index < ALPHABET.len() {
        indexes[ALPHABET[index] as usize] = index as u8;
        index += 1;
    }
    indexes
};

/// An encoded event id. Each text has exactly one encoding, so two ids are equal exactly if their texts are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct EventId<'a> {
    pub(super) bytes: &'a [u8],
    /// Whether `bytes` holds packed nibbles. If not, it holds the plain text.
    pub(super) has_nibbles: bool,
}

impl<'a> EventId<'a> {
    pub(super) fn of(text: &'a [u8], buffer: &'a mut Vec<u8>) -> EventId<'a> {
        // Fill the buffer with escapes, so that an odd number of nibbles is padded with an escape that nothing follows.
        buffer.clear();
        buffer.resize(2 * text.len() + 1, ESCAPE);
        let mut nibbles = 0_usize;
        for index in text.iter().map(|byte| INDEXES[usize::from(*byte)]) {
            if index == ABSENT {
                return EventId { bytes: text, has_nibbles: false };
            }
            nibbles += 1 + usize::from(index >= ESCAPE);
            buffer[nibbles - 1] = index % ESCAPE;
        }
        let length = nibbles.div_ceil(2);
        for byte in 0..length {
            buffer[byte] = buffer[2 * byte] << 4 | buffer[2 * byte + 1];
        }
        EventId { bytes: &buffer[..length], has_nibbles: true }
    }

    pub fn to_text(self) -> Vec<u8> {
        if !self.has_nibbles {
            return self.bytes.to_vec();
        }
        let mut nibbles = self.bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        let next_index = || match nibbles.next()? {
            ESCAPE => Some(ESCAPE + nibbles.next()?),
            index => Some(index),
        };
        std::iter::from_fn(next_index).map(|index| ALPHABET[usize::from(index)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_gives_its_text_back_and_a_uuid_is_short() {
        let uuid = "123e4567-e89b-12d3-a456-42661417400f";
        for (text, bytes) in [("", 0), ("7", 1), ("70", 1), ("f", 1), ("evt_1l", 5), ("order 7", 7), (uuid, 21)] {
            let mut buffer = vec![1; 3];
            let id = EventId::of(text.as_bytes(), &mut buffer);
            assert_eq!((id.to_text(), id.bytes.len()), (text.into(), bytes));
        }
    }
}
