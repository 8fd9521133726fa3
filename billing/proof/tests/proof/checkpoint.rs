//! A signed root with its size, in the form of C2SP `tlog-checkpoint`, so that public witnesses can sign it as well.

use clicktally_proof::checkpoint::Checkpoint;
use clicktally_proof::note::{NoteError, SigningKey};

#[test]
fn a_checkpoint_comes_back_from_its_note() {
    let key = SigningKey::of_seed("clicktally.example", &[7; 32]).unwrap();
    let checkpoint = Checkpoint { origin: "clicktally.example/invoices".to_owned(), size: 300, root: [9; 32] };
    let note = checkpoint.sign(&key);
    assert!(note.starts_with("clicktally.example/invoices\n300\nCQkJ"), "{note}");
    assert_eq!(Checkpoint::open(&note, &key.public()), Ok(checkpoint));
    assert!(Checkpoint::open(&note.replace("300", "301"), &key.public()).is_err());
    for text in ["a\n1\n", "a\n01\nCQkJ\n", "a\n-1\nCQkJ\n", "\n1\nCQkJ\n"] {
        assert_eq!(Checkpoint::open(&key.sign(text), &key.public()), Err(NoteError::Checkpoint), "{text}");
    }
}
