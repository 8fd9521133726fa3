//! The test vectors of `transparency-dev/merkle` (Apache-2.0, in `../shared/data/merkle`): what must pass passes,
//! and what must fail fails.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_proof::merkle::{Hash, leaf_hash};
use clicktally_proof::verify::{verify_consistency, verify_inclusion, verify_inclusion_in_part, verify_part};
use serde::Deserialize;

const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../shared/data/merkle/vectors.jsonl");

#[derive(Deserialize)]
struct Vector {
    name: String,
    case: Case,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Case {
    size1: u64,
    size2: u64,
    size: u64,
    tree_size: u64,
    leaf_idx: u64,
    start: u64,
    end: u64,
    root: String,
    root1: String,
    root2: String,
    leaf_hash: String,
    proof: Option<Vec<String>>,
    want_err: bool,
}

/// Some vectors have texts in place of hashes. They stay different from each other, and from every hash.
fn hash(text: &str) -> Hash {
    let bytes = STANDARD.decode(text).unwrap();
    Hash::try_from(bytes.as_slice()).unwrap_or_else(|_| leaf_hash(&bytes))
}

fn is_proven(kind: &str, case: &Case) -> bool {
    let proof: Vec<Hash> = case.proof.iter().flatten().map(|text| hash(text)).collect();
    let (leaf, root) = (hash(&case.leaf_hash), hash(&case.root));
    let (root1, root2) = (hash(&case.root1), hash(&case.root2));
    let part = case.start..case.end;
    // An empty hash is none.
    let has_hashes = |texts: [&String; 2]| texts.iter().all(|text| !text.is_empty());
    match kind {
        "inclusion" => {
            has_hashes([&case.leaf_hash, &case.root])
                && verify_inclusion(&leaf, case.leaf_idx, case.tree_size, &proof, &root).is_ok()
        }
        "consistency" => verify_consistency(case.size1, case.size2, &proof, &root1, &root2).is_ok(),
        "subtreeinclusion" => {
            has_hashes([&case.leaf_hash, &case.root])
                && verify_inclusion_in_part(&leaf, case.leaf_idx, part, &proof, &root).is_ok()
        }
        "subtreeconsistency" => verify_part(part, case.size, &proof, &root1, &root2).is_ok(),
        other => panic!("unknown kind {other}"),
    }
}

#[test]
#[ignore = "needs ../shared/data/merkle"]
fn published_vectors_pass_and_fail_as_they_must_needing_merkle_data() {
    let vectors = std::fs::read_to_string(VECTORS).expect(VECTORS);
    let (mut passed, mut refused) = (0, 0);
    for line in vectors.lines() {
        let Vector { name, case } = serde_json::from_str(line).unwrap();
        let kind = name.split('/').next().unwrap();
        assert_eq!(is_proven(kind, &case), !case.want_err, "{name}");
        *(if case.want_err { &mut refused } else { &mut passed }) += 1;
    }
    assert_eq!((passed, refused), (36, 482));
}
