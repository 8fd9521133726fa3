//! The gauges of data quality.

use clicktally_database::quality::QualityCount;
use clicktally_node::jobs::quality::QualityGauges;

use crate::metrics::metrics_page;

const GAUGES: [&str; 7] = ["completeness", "validity", "timeliness", "duplicates", "identity", "received", "cause"];

#[test]
fn a_source_that_sends_nothing_any_more_loses_its_series() {
    let count = |measure: &str, cause: &str| QualityCount {
        begins_ms: 0,
        source: "shop".to_owned(),
        measure: measure.to_owned(),
        cause: cause.to_owned(),
        clicks: 1,
    };
    let series = || GAUGES.map(|name| metrics_page().matches(&format!("\nclicktally_quality_{name}_")).count());
    let mut gauges = QualityGauges::register();
    gauges.show(&[count("received", ""), count("timeliness", "late")]);
    assert_eq!(series(), [2, 2, 2, 2, 2, 2, 1]);
    gauges.show(&[]);
    assert_eq!(series(), [1, 1, 1, 1, 1, 1, 0]);
}
