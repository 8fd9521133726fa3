//! A bound on a statement.

use clicktally_sql::check_size;

#[test]
fn a_long_chain_is_refused_and_a_long_list_is_not() {
    for link in [" or ad_id = 1", " + 1", " union select 1", "::int", " is null"] {
        let refusal = check_size(&format!("select 1{}", link.repeat(3_000))).unwrap_err();
        assert!(refusal.to_string().contains("the limit is 1000"), "{link}");
        check_size(&format!("select 1{}", link.repeat(100))).unwrap();
    }
    check_size(&format!("select 1 from clicks where ad_id in (1{})", ", 2, 'a or b'".repeat(3_000))).unwrap();
}
