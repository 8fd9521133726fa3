//! `clicktally attribution paths` beside ChannelAttribution, on the same generated paths. It needs no cluster.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Low channels tend to begin a path, and even ones convert better, so that the models differ.
fn generated_paths(channels: u64) -> String {
    let mut random = ChaCha8Rng::seed_from_u64(channels);
    let mut table = "path,conversions,nulls\n".to_owned();
    for _ in 0..2_000 {
        let mut channel = random.random_range(0..channels).min(random.random_range(0..channels));
        let mut path = format!("channel{channel}");
        while random.random_bool(0.6) {
            channel = (channel + random.random_range(0..3_u64)) % channels;
            write!(path, " > channel{channel}").unwrap();
        }
        let conversions = random.random_range(0..if channel.is_multiple_of(2) { 8_u64 } else { 2 });
        writeln!(table, "{path},{conversions},{}", random.random_range(1..20_u64)).unwrap();
    }
    table
}

#[test]
#[ignore = "long: installs ChannelAttribution from PyPI"]
#[expect(clippy::print_stdout, reason = "the guide quotes these figures")]
fn the_models_agree_with_channel_attribution() {
    let mut install = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/python-packages"));
    let packages = printed(install.args([env!("CARGO_TARGET_TMPDIR"), "ChannelAttribution==2.2.5", "matplotlib"]));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chaos-tests/tests/live/attribution/reference.py");
    let file = tempfile::NamedTempFile::new().unwrap();
    for channels in [4, 12, 60] {
        std::fs::write(&file, generated_paths(channels)).unwrap();
        let theirs = printed(Command::new("python3").env("PYTHONPATH", &packages).arg(script).arg(file.path()));
        let theirs = theirs.lines().find(|line| line.starts_with('{')).unwrap();
        let theirs: BTreeMap<String, BTreeMap<String, f64>> = serde_json::from_str(theirs).unwrap();
        for model in ["first", "last", "linear", "markov"] {
            let mut ours = Command::new(binary_beside_this_program().unwrap());
            ours.args(["attribution", "paths", "--output=json", "--model", model]).arg(file.path());
            let ours: Value = serde_json::from_str(&printed(&mut ours)).unwrap();
            let rows = ours["channels"].as_array().unwrap();
            assert_eq!((rows.len() as u64, theirs[model].len() as u64), (channels, channels));
            let difference = |row: &Value| {
                (row["conversions"].as_f64().unwrap() - theirs[model][row["channel"].as_str().unwrap()]).abs()
            };
            let largest = rows.iter().map(difference).fold(0.0, f64::max);
            let total = ours["attributed"].as_f64().unwrap();
            println!("{channels} channels, {model}: {largest:.7} conversions, a share of {:.5}", largest / total);
            assert!(largest <= if model == "markov" { 0.005 * total } else { 1.001e-6 });
        }
    }
}
