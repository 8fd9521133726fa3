//! The table of `clicktally billing simulate`.

use clicktally_billing::repricing::OtherTerms;
use clicktally_program::cli::terms_file::read;

fn terms(text: &str) -> anyhow::Result<Vec<OtherTerms>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, text)?;
    read(file.path())
}

#[test]
fn amounts_are_in_units_or_in_micros() {
    let expected = [OtherTerms { campaign_id: "7".into(), cost_per_click_micros: Some(420_000), budget_micros: None }];
    assert_eq!(terms("campaign_id,cost_per_click_micros,budget_micros\n7,420000,\n").unwrap(), expected);
    assert_eq!(terms("Plan B\nCampaign ID;Cost per click;Note\n7 ;0,42;x\n;;\n").unwrap(), expected);
}

#[test]
fn a_row_that_cannot_be_used_is_named() {
    for (rows, expected) in [
        ("7,,0.42\n", "line 2: column budget_micros is \"0.42\", which is not a whole number"),
        ("7,1,5\n", "line 2: column budget differs"),
        ("7,1,\n7,2,\n", "line 3: column campaign_id names the campaign of line 2 again"),
        (",1,\n", "line 2: column campaign_id must not be empty"),
        ("", "has no rows"),
    ] {
        let error = terms(&format!("campaign_id,budget,budget_micros\n{rows}")).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
