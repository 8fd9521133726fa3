use clicktally_chaos::checks::ct26_final_when_ready::{Finalised, check};

#[test]
fn only_an_override_makes_a_day_final_that_is_not_ready() {
    let ready = Finalised {
        day: "d".to_owned(),
        complete_at_ms: 9,
        computed_at_ms: 9,
        finalised_at_ms: 9,
        is_reconciled: true,
        must_page: false,
        is_overridden: false,
    };
    assert_eq!(check(&ready), []);
    let early = Finalised { finalised_at_ms: 8, computed_at_ms: 8, ..ready.clone() };
    assert_eq!(check(&early).len(), 2);
    assert_eq!(check(&Finalised { is_reconciled: false, ..ready.clone() }).len(), 1);
    assert_eq!(check(&Finalised { must_page: true, ..ready }).len(), 1);
    assert_eq!(check(&Finalised { is_overridden: true, ..early }), []);
}
