//! The batch waits until PostgreSQL holds every price that was in force.

use clicktally_billing::batch::ExportedTerms;
use clicktally_billing::error::BillingError;
use clicktally_database::catalog::TermsExport;
use clicktally_proto::identity::shard_key::GroupId;

fn export(group: u16, complete_to_ms: u64, max_ahead_ms: u64) -> TermsExport {
    TermsExport { group: GroupId(group), complete_to_ms, max_ahead_ms, allowed_lateness_ms: 0 }
}

#[test]
fn the_slowest_group_decides_and_a_silent_one_leaves_everything_open() {
    let of = |groups, exports: &[TermsExport]| ExportedTerms::of(groups, exports).unwrap();
    assert_eq!(of(2, &[]), None);
    assert_eq!(of(2, &[export(0, 50, 9)]), None);
    let both = [export(0, 50, 9), export(1, 40, 9)];
    assert_eq!(of(2, &both), Some(ExportedTerms { complete_to_ms: 40, max_ahead_ms: 9 }));
}

#[test]
fn reports_of_another_cluster_are_refused() {
    let more = ExportedTerms::of(1, &[export(0, 50, 9), export(1, 40, 9)]);
    assert!(matches!(more, Err(BillingError::OtherGroups { configured: 1, found: 2 })));
    let other = ExportedTerms::of(2, &[export(0, 50, 9), export(1, 40, 8)]);
    assert!(matches!(other, Err(BillingError::RulesDiffer(_))));
}
