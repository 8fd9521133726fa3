//! A proof of an invoice line holds, and no changed one does. Two programs agree on that.

#![allow(clippy::print_stdout)] // It says what it has compared.

use std::path::{Path, PathBuf};
use std::process::Command;

use chrono::NaiveDate;
use clicktally_proof::merkle::{Hash, consistency_proof, inclusion_proof, root};
use clicktally_proof::{
    BundleError, Checkpoint, ClickRecord, ConsistencyBundle, DayProof, DayRecord, ProofBundle, ProvenLine, SigningKey,
};

/// 2026-12-01T00:00:00Z.
const MIDNIGHT_MS: u64 = 1_796_083_200_000;
const DAY_MS: u64 = 86_400_000;
const PRICE_MICROS: i64 = 250_000;
/// Records of the tree that are of other lines.
const OTHERS: u64 = 8;

fn key() -> SigningKey {
    SigningKey::of_seed("clicktally.example", &[7; 32]).unwrap()
}

/// A day's record, and the clicks behind it.
#[derive(Clone)]
struct Billed {
    record: DayRecord,
    clicks: Vec<ClickRecord>,
}

/// `day` counts from the first one.
fn billed(day: u64, revision: u32, count: u64, billed_before: u64) -> Billed {
    let click = |number: u64| ClickRecord {
        arrival_ms: MIDNIGHT_MS + day * DAY_MS + number,
        partition: u16::try_from(number % 4).unwrap(),
        offset: number,
        place: 0,
        click_id: number.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        campaign: "été".to_owned(),
        ad: format!("ad_{}", number % 3),
        event_time_ms: MIDNIGHT_MS + day * DAY_MS,
        event_hash: None,
    };
    let record = DayRecord {
        day: NaiveDate::from_ymd_opt(2026, 12, u32::try_from(day).unwrap() + 1).unwrap(),
        revision,
        line: 1,
        campaign: "été".to_owned(),
        currency: "USD".to_owned(),
        price_micros: PRICE_MICROS,
        clicks: count,
        billed_before,
        clicks_root: [0; 32],
    };
    Billed { record, clicks: (0..count).map(click).collect() }
}

/// Two days, and a click that was found after the second one was final. Clicks 9 and 10 of the first day have one id.
fn three_records() -> Vec<Billed> {
    let mut first = billed(0, 1, 20, 0);
    (first.clicks[10].click_id, first.clicks[10].event_hash) = (first.clicks[9].click_id, Some([1; 32]));
    vec![first, billed(1, 1, 7, 0), billed(1, 2, 8, 7)]
}

/// The second of the two clicks with one id is billed twice.
fn collision_repeated() -> Vec<Billed> {
    let mut days = three_records();
    days[0].clicks[11] = ClickRecord { offset: 11, ..days[0].clicks[10].clone() };
    days
}

/// `change` changes what is signed.
fn bundle(days: &[Billed], change: impl Fn(&mut DayRecord)) -> ProofBundle {
    let record = |day: &Billed| {
        let leaves: Vec<Hash> = day.clicks.iter().map(ClickRecord::leaf).collect();
        let mut record = DayRecord { clicks_root: root(&leaves), ..day.record.clone() };
        change(&mut record);
        record
    };
    let records: Vec<DayRecord> = days.iter().map(record).collect();
    let others = (0..OTHERS).map(|other| billed(2, 1, other, 0).record.leaf());
    let leaves: Vec<Hash> = others.chain(records.iter().map(DayRecord::leaf)).collect();
    let size = leaves.len() as u64;
    let checkpoint = Checkpoint { origin: "clicktally.example".to_owned(), size, root: root(&leaves) };
    let days = (OTHERS..).zip(records.iter().zip(days)).map(|(index, (record, day))| {
        let proof = inclusion_proof(&leaves, usize::try_from(index).unwrap()).unwrap();
        DayProof::new(record.to_string(), index, &proof, &day.clicks)
    });
    ProofBundle { checkpoint: checkpoint.sign(&key()), days: days.collect() }
}

fn judged(text: &str) -> Result<ProvenLine, BundleError> {
    ProofBundle::read(text)?.verify(&key().public())
}

#[test]
fn a_reformatted_proof_is_refused_with_that_cause() {
    let indented = serde_json::to_string_pretty(&bundle(&three_records(), |_| {})).unwrap();
    let error = judged(&indented).unwrap_err().to_string();
    assert!(error.contains("reformatted"), "{error}");
}

#[test]
fn a_line_is_the_sum_of_its_days() {
    let line = judged(&bundle(&three_records(), |_| {}).written()).unwrap();
    assert_eq!((line.clicks, line.amount_micros), (28, 28 * PRICE_MICROS));
    assert_eq!((line.first_day.to_string(), line.last_day.to_string()), ("2026-12-01".into(), "2026-12-02".into()));
    let credit = judged(&bundle(&[billed(1, 2, 4, 7)], |_| {}).written()).unwrap();
    assert_eq!((credit.clicks, credit.amount_micros), (-3, -3 * PRICE_MICROS));
}

#[test]
fn what_is_signed_and_wrong_is_named() {
    let days = three_records();
    let (first, second) = (days[0].record.day, days[1].record.day);
    let verify = |days: &[Billed]| bundle(days, |_| {}).verify(&key().public()).unwrap_err();
    let one_more = bundle(&days, |day| day.clicks += 1).verify(&key().public());
    assert_eq!(one_more, Err(BundleError::Clicks(first)));

    let mut repeated = days.clone();
    repeated[0].clicks[4] = repeated[0].clicks[3].clone();
    assert_eq!(verify(&repeated), BundleError::Click(first, 4));
    repeated[0].clicks[4].offset += 1;
    assert_eq!(verify(&repeated), BundleError::Twice(first, 4));
    assert_eq!(verify(&collision_repeated()), BundleError::Twice(first, 11));
    let mut strayed = days.clone();
    strayed[0].clicks[0].event_time_ms -= 1;
    assert_eq!(verify(&strayed), BundleError::Click(first, 0));

    // Two lines of one revision cannot bill the same click.
    let mut split = vec![days[0].clone(), days[0].clone()];
    split[1].record.line = 2;
    assert_eq!(verify(&split), BundleError::Twice(first, 0));
    assert_eq!(verify(&[days[0].clone(), days[0].clone()]), BundleError::OtherLine(first));
    let mut dearer = days.clone();
    dearer[1].record.price_micros += 1;
    assert_eq!(verify(&dearer), BundleError::OtherLine(second));

    let stranger = SigningKey::of_seed("clicktally.example", &[8; 32]).unwrap();
    let unsigned = bundle(&days, |_| {}).verify(&stranger.public());
    assert!(matches!(unsigned, Err(BundleError::Checkpoint(_))), "{unsigned:?}");
}

#[test]
fn no_single_bit_can_be_flipped() {
    let mut flips = 0;
    for clicks in 9.. {
        let text = bundle(&[billed(0, 1, clicks, 0), billed(1, 2, 3, 2)], |_| {}).written().into_bytes();
        for bit in 0..text.len() * 8 {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let is_taken = std::str::from_utf8(&flipped).is_ok_and(|flipped| judged(flipped).is_ok());
            assert!(!is_taken, "bit {bit} of the proof with {clicks} clicks");
        }
        flips += text.len() * 8;
        if flips >= 100_000 {
            break;
        }
    }
}

#[test]
#[allow(clippy::disallowed_methods)] // The time is printed, and not judged.
fn a_line_of_ten_thousand_clicks_is_verified() {
    let text = bundle(&[billed(0, 1, 10_000, 0)], |_| {}).written();
    let began = std::time::Instant::now();
    assert_eq!(judged(&text).unwrap().clicks, 10_000);
    println!("{} bytes are read and verified in {:?}", text.len(), began.elapsed());
}

fn run(program: &mut Command, path: &Path) -> Option<bool> {
    let output = program.arg(path).arg(key().public().to_string()).output().ok()?;
    println!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    Some(output.status.success())
}

#[test]
fn two_programs_that_share_no_code_agree() {
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("verify_invoice.py");
    let path = std::env::temp_dir().join(format!("clicktally-proof-{}.json", std::process::id()));
    let good = bundle(&three_records(), |_| {});
    let mut bad: Vec<ProofBundle> = vec![good.clone(); 7];
    bad[0].days[0].clicks.swap(1, 2);
    bad[1].days[0].proof.pop();
    bad[2].days[1].index -= 1;
    bad[3].days[2].record = bad[3].days[2].record.replace("\t8\t7", "\t8\t6");
    bad[4].checkpoint = bad[4].checkpoint.replace("\n11\n", "\n12\n");
    bad[5].days.swap(1, 2);
    bad[6].days.clear();
    bad.push(bundle(&collision_repeated(), |_| {}));
    for (bundle, is_good) in std::iter::once((&good, true)).chain(bad.iter().map(|bundle| (bundle, false))) {
        std::fs::write(&path, bundle.written()).unwrap();
        assert_eq!(run(&mut Command::new(env!("CARGO_BIN_EXE_verify-invoice")), &path), Some(is_good));
        assert_eq!(run(Command::new("python3").arg(&script), &path), Some(is_good), "it needs python3");
    }
    std::fs::remove_file(&path).unwrap();
}

#[test]
fn both_programs_accept_the_proof_of_every_release() {
    let crate_folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let releases = std::fs::read_dir(crate_folder.join("../../chaos-tests/releases/stored")).unwrap();
    // The first release made no proofs.
    let folders: Vec<PathBuf> =
        releases.map(|entry| entry.unwrap().path()).filter(|folder| !folder.ends_with("e9eb842")).collect();
    assert!(!folders.is_empty());
    for folder in folders {
        let key = std::fs::read_to_string(folder.join("public-key.txt")).unwrap();
        let mut python = Command::new("python3");
        python.arg(crate_folder.join("verify_invoice.py"));
        for mut program in [Command::new(env!("CARGO_BIN_EXE_verify-invoice")), python] {
            let output = program.arg(folder.join("proof.json")).arg(key.trim()).output().unwrap();
            assert!(output.status.success(), "{program:?}: {output:?}");
        }
    }
}

#[test]
fn the_program_sees_whether_earlier_records_were_changed() {
    let leaves: Vec<Hash> = (0..9).map(|clicks| billed(0, 1, clicks, 0).record.leaf()).collect();
    let signed = |leaves: &[Hash]| {
        let size = leaves.len() as u64;
        Checkpoint { origin: "clicktally.example".to_owned(), size, root: root(leaves) }.sign(&key())
    };
    let proof = consistency_proof(&leaves, 5).unwrap();
    let path = std::env::temp_dir().join(format!("clicktally-consistency-{}.json", std::process::id()));
    let judged = |earlier: &[Hash]| {
        std::fs::write(&path, ConsistencyBundle::new(signed(earlier), signed(&leaves), &proof).written()).unwrap();
        run(&mut Command::new(env!("CARGO_BIN_EXE_verify-invoice")), &path)
    };
    let mut others = leaves.clone();
    others.swap(0, 1);
    assert_eq!([judged(&leaves[..5]), judged(&others[..5])], [Some(true), Some(false)]);
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("verify_invoice.py");
    let output = Command::new("python3").arg(script).arg(&path).arg(key().public().to_string()).output();
    assert!(String::from_utf8_lossy(&output.expect("python3").stderr).contains("this is a consistency proof"));
    std::fs::remove_file(&path).unwrap();
}
