//! `Idempotency-Key`: a client that got no answer may send the same POST again.
//!
//! Clients choose the ids of campaigns and advertisers, so their keys are not stored. If the thing is there and is what
//! the request asks for, the first try succeeded, and the repeat gets the same answer. The key of a lease belongs
//! to its caller, and the replicated state keeps it.

use axum::http::HeaderMap;

use crate::problem::Problem;

const HEADER: &str = "idempotency-key";
const KEY_BYTES_MAX: usize = 255;

/// With a key, the request may be a repeat of one that was carried out.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let mut keys = headers.get_all(HEADER).into_iter();
    let (key, another) = (keys.next(), keys.next());
    let is_long = |key: &&str| (1..=KEY_BYTES_MAX).contains(&key.len());
    match key.map(|key| key.to_str().ok().filter(is_long)) {
        None => Ok(None),
        Some(Some(key)) if another.is_none() => Ok(Some(key)),
        _ => Err(Problem::invalid(format!("give Idempotency-Key once, with 1 to {KEY_BYTES_MAX} ASCII characters"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_key_of_reasonable_length_marks_a_possible_repeat() {
        let of = |keys: &[&str]| {
            let mut headers = HeaderMap::new();
            for key in keys {
                headers.append(HEADER, key.parse().unwrap());
            }
            idempotency_key(&headers).map(|key| key.map(str::to_owned))
        };
        assert_eq!(of(&[]), Ok(None));
        assert_eq!(
            of(&["8e03978e-40d5-43e8-bc93-6894a57f9324"]),
            Ok(Some("8e03978e-40d5-43e8-bc93-6894a57f9324".to_owned()))
        );
        for refused in [&[""][..], &["a", "a"], &["x".repeat(KEY_BYTES_MAX + 1).as_str()]] {
            assert!(of(refused).is_err(), "{refused:?}");
        }
    }
}
