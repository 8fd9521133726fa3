//! The values in a free text that may name a person. A search and the index of people go by the same ones.

use clicktally_proto::limits::USER_ID_BYTES_MAX;

/// The tags of `user_id` and `ip_address` in a Protobuf click.
const TAGS: [u8; 2] = [8 << 3 | 2, 9 << 3 | 2];

/// Gets a possible user id, and a possible address.
pub type SeeName<'a> = &'a mut dyn FnMut(&[u8], &[u8]);

/// In bytes of unknown form: each word, each JSON string, and each such field of a Protobuf click.
pub fn each_name_in_bytes(raw: &[u8], see: SeeName<'_>) {
    let mut test = |value: &[u8]| see(value, value);
    for word in raw.split(|byte| *byte <= b' ' || b"\"',;=&?(){}[]<>|".contains(byte)) {
        test(word);
        for part in word.split(|byte| b":/\\".contains(byte)).chain([word]) {
            let bare = without_punctuation(part);
            if part.len() < word.len() {
                test(part);
            }
            if bare.len() < part.len() {
                test(bare);
            }
        }
    }
    for (at, byte) in raw.iter().enumerate() {
        if *byte == b'"' && (at == 0 || raw[at - 1] != b'\\') {
            if let Some(Ok(text)) = serde_json::Deserializer::from_slice(&raw[at..]).into_iter::<String>().next() {
                test(text.as_bytes());
            }
        } else if TAGS.contains(byte)
            && let Some(value) = with_length(&raw[at + 1..])
        {
            test(value);
        }
    }
}

/// In a short text: also each span that no letter or digit continues. So a subject may itself hold blanks and
/// punctuation. A code such as `data_centre` is one word.
pub fn each_name_in_text(text: &str, see: SeeName<'_>) {
    let bytes = text.as_bytes();
    if bytes.iter().all(|byte| byte.is_ascii_lowercase() || *byte == b'_') {
        return see(bytes, b"");
    }
    let is_edge = |byte: Option<&u8>| !byte.is_some_and(u8::is_ascii_alphanumeric);
    each_name_in_bytes(bytes, see);
    for (from, _) in text.char_indices().filter(|(from, _)| is_edge(bytes[..*from].last())) {
        let ends = from + 1..=bytes.len().min(from + USER_ID_BYTES_MAX);
        for to in ends.filter(|to| text.is_char_boundary(*to) && is_edge(bytes.get(*to))) {
            let span = &bytes[from..to];
            see(span, if span.contains(&b' ') { &[] } else { span });
        }
    }
}

fn without_punctuation(word: &[u8]) -> &[u8] {
    let from = word.iter().take_while(|byte| byte.is_ascii_punctuation()).count();
    let behind = word[from..].iter().rev().take_while(|byte| byte.is_ascii_punctuation()).count();
    &word[from..word.len() - behind]
}

/// The value behind a Protobuf length below 1,024.
fn with_length(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [length @ 0..0x80, rest @ ..] => rest.get(..usize::from(*length)),
        [low, high @ 0..8, rest @ ..] => rest.get(..usize::from(low & 0x7f) | usize::from(*high) << 7),
        _ => None,
    }
}
