use clicktally_simulation::mutant_table::Mutant;
use clicktally_simulation::mutants::{Hunt, TABLE_BEGINS, TABLE_ENDS, table, with_table};

#[test]
fn the_table_replaces_the_one_before_and_nothing_else() {
    let killed = Hunt { mutant: Mutant::Identity, killed: Some(("CT-1".into(), 3)) };
    let document = format!("a\n{TABLE_BEGINS}old\n{TABLE_ENDS}\nb");
    let written = with_table(&document, &table(&[killed, Hunt { mutant: Mutant::Offset, killed: None }])).unwrap();
    assert!(written.starts_with("a\n") && written.ends_with("\nb") && !written.contains("old"));
    assert!(written.contains("| CT-1 | 3 |") && written.contains("**survived**"));
    assert!(with_table("nothing", "").is_err());
}
