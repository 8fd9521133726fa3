use clicktally_chaos::schedule::plan;
use clicktally_chaos::suite::Suite;
use clicktally_chaos::timeline::moments;

#[test]
fn each_fault_begins_once_and_ends_once_in_the_order_of_time() {
    let planned = plan(Suite::of_name("money").unwrap(), 3, 600_000);
    let moments = moments(&planned);
    assert_eq!(moments.len(), 2 * planned.len());
    assert!(moments.is_sorted());
}
