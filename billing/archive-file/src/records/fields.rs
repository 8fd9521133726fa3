//! The fields of a record.

pub trait Put {
    /// Appends a variable-length integer with seven bits per byte, so a small number is short. The first byte's
    /// trailing zeros count the further bytes, so a number is written and read as one word.
    fn number(&mut self, number: u64);
    fn hash(&mut self, hash: u64);
    fn bytes(&mut self, bytes: &[u8]);
}

impl Put for Vec<u8> {
    #[inline]
    fn number(&mut self, number: u64) {
        let length = (number | 1).ilog2() as usize / 7 + 1;
        if length > 8 {
            self.push(0);
            return self.hash(number);
        }
        let end = self.len() + length;
        self.hash((number << 1 | 1) << (length - 1));
        self.truncate(end);
    }

    #[inline]
    fn hash(&mut self, hash: u64) {
        self.extend_from_slice(&hash.to_le_bytes());
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.extend_from_slice(bytes);
    }
}

/// Reads what [`Put`] wrote.
///
/// # Panics
/// On other bytes. A piece is compared with its checksum before it is read, and only by the build that wrote it.
#[derive(Debug, Clone, Copy)]
pub struct Take<'a>(pub &'a [u8]);

impl<'a> Take<'a> {
    #[inline]
    pub fn number(&mut self) -> u64 {
        let length = self.0[0].trailing_zeros() as usize + 1;
        if length > 8 {
            self.0 = &self.0[1..];
            return self.hash();
        }
        let word = match self.0.first_chunk() {
            Some(bytes) => u64::from_le_bytes(*bytes) & u64::MAX >> (64 - 8 * length),
            None => self.0[..length].iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        self.0 = &self.0[length..];
        word >> length
    }

    /// A number that was widened from a narrower type.
    #[inline]
    pub fn narrow<T: TryFrom<u64>>(&mut self) -> T {
        T::try_from(self.number()).ok().expect("the number had this type")
    }

    #[inline]
    pub fn hash(&mut self) -> u64 {
        let (hash, rest) = self.0.split_first_chunk().expect("a hash has eight bytes");
        self.0 = rest;
        u64::from_le_bytes(*hash)
    }

    #[inline]
    pub fn bytes(&mut self) -> &'a [u8] {
        let length = self.narrow();
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        bytes
    }

    #[inline]
    pub fn text(&mut self) -> &'a str {
        str::from_utf8(self.bytes()).expect("the bytes were a string")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_any_length_is_read_back_before_another_and_at_the_end() {
        for number in (0..64).flat_map(|bit| [1 << bit, u64::MAX >> bit, 0]) {
            let mut fields = Vec::new();
            (0..9).for_each(|_| fields.number(number));
            let mut read = Take(&fields);
            assert!((0..9).all(|_| read.number() == number) && read.0.is_empty(), "{number}");
        }
    }
}
