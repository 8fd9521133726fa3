//! Compares our trees with XGBoost, on the same generated rows.

use std::process::Command;

use crate::evaluation::{HELD_OUT, TEST_DAYS, TRAINING_DAYS, average_precision, labelled_rows};
use crate::model::Model;

/// Prints the risks of the test rows, from XGBoost with its default settings.
const PROGRAM: &str = "
import json, sys, numpy, xgboost
rows, labels, test_rows = (numpy.array(part, dtype='float32') for part in json.load(open(sys.argv[1])))
trees = xgboost.train({'objective': 'binary:logistic', 'nthread': 1}, xgboost.DMatrix(rows, labels), 100)
print(json.dumps(trees.predict(xgboost.DMatrix(test_rows)).tolist()))
";

fn printed(command: &mut Command) -> String {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "long: installs XGBoost from PyPI"]
fn our_trees_reach_nine_tenths_of_the_average_precision_of_xgboost() {
    let (rows, labels) = labelled_rows(1, TRAINING_DAYS, &HELD_OUT);
    let (test_rows, test_labels) = labelled_rows(1, TEST_DAYS, &[]);
    let model = Model::train(&rows, &labels).unwrap();
    let ours: Vec<f32> = test_rows.iter().map(|row| model.risk(row)).collect();

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("rows.json");
    std::fs::write(&file, serde_json::to_vec(&(rows, labels, test_rows)).unwrap()).unwrap();
    let mut install = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/python-packages"));
    let packages = printed(install.arg(folder.path()).arg("xgboost-cpu==3.2.0"));
    let theirs = printed(Command::new("python3").env("PYTHONPATH", packages).args(["-c", PROGRAM]).arg(file));
    let theirs: Vec<f32> = serde_json::from_str(&theirs).unwrap();
    assert_eq!(theirs.len(), ours.len());

    let [ours, theirs] = [ours, theirs].map(|risks| average_precision(&risks, &test_labels));
    #[expect(clippy::print_stdout, reason = "the guide quotes these figures")]
    {
        println!("average precision on {} rows: ours {ours:.4}, XGBoost {theirs:.4}", test_labels.len());
    }
    let by_chance = average_precision(&vec![0.0; test_labels.len()], &test_labels);
    assert!(theirs > 2.0 * by_chance && ours >= 0.9 * theirs, "ours {ours}, XGBoost {theirs}, chance {by_chance}");
}
