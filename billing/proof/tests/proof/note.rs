//! Signed notes, as C2SP `signed-note` defines them.

use clicktally_proof::note::{NoteError, PublicKey, SigningKey};

/// The example of Go's package `sumdb/note`.
const KEY: &str = "PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW";
const TEXT: &str =
    "If you think cryptography is the answer to your problem,\nthen you don't know what your problem is.\n";
const SIGNATURE: &str = "\u{2014} PeterNeumann x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=\n";

#[test]
fn a_note_of_another_program_is_read() {
    let key = PublicKey::read(KEY).unwrap();
    assert_eq!(key.to_string(), KEY);
    let note = format!("{TEXT}\n{SIGNATURE}");
    assert_eq!(key.open(&note), Ok(TEXT));
    let witnessed = format!("{TEXT}\n\u{2014} somebody AAAAAAAA\n{SIGNATURE}");
    assert_eq!(key.open(&witnessed), Ok(TEXT), "signatures of others do not matter");
    assert_eq!(key.open(&note.replace("answer", "Answer")), Err(NoteError::Unsigned("PeterNeumann".to_owned())));
    for broken in [TEXT.to_owned(), note.trim_end().to_owned(), format!("{note}more\n")] {
        assert_eq!(key.open(&broken), Err(NoteError::Form), "{broken}");
    }
}

#[test]
fn what_is_signed_opens_with_the_public_key_alone() {
    let key = SigningKey::of_seed("clicktally.example/billing", &[7; 32]).unwrap();
    let public = PublicKey::read(&key.public().to_string()).unwrap();
    assert_eq!(public.open(&key.sign("a\n\nb\n")), Ok("a\n\nb\n"));
    let other = SigningKey::of_seed("clicktally.example/billing", &[8; 32]).unwrap();
    assert!(other.public().open(&key.sign("a\n")).is_err());
    assert!(SigningKey::of_seed("a b", &[7; 32]).is_none() && PublicKey::read("a+0+AA==").is_err());
    assert!(!format!("{key:?}").contains('7'));
    let secret = SigningKey::secret_text("clicktally.example/billing", &[7; 32]).unwrap();
    assert_eq!(SigningKey::read(&format!("{secret}\n")).unwrap().public(), public);
    for broken in [secret.replace("billing", "billings"), secret[1..].to_owned(), secret.replace("+A", "+B")] {
        assert_eq!(SigningKey::read(&broken).unwrap_err(), NoteError::SecretKey);
    }
}
