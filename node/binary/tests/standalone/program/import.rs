//! The gate that every imported row passes.

use std::fs;

use clicktally_api::access::signed_link::secret_text;
use clicktally_capture::click_fields::ClickRefusal;
use clicktally_capture::signatures::PricedEvent;
use clicktally_foreign_logs::click_row::{ClickRules, NamedFields};
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::json_row;
use clicktally_node::config::Config;
use clicktally_node::interface::read_link_keys;
use clicktally_privacy::{Hidden, Subject};
use clicktally_program::tools::import::admit_row;
use clicktally_program::tools::local_gate::local_gate;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::signed_price::SignedPrice;
use serde_json::json;

#[test]
fn a_row_of_any_age_passes_the_gate_of_capture_with_its_signed_price() {
    const TIME_MS: u64 = 1_700_000_000_000;
    let folder = tempfile::tempdir().unwrap();
    let (keys, denied) = (folder.path().join("keys.toml"), folder.path().join("denied.txt"));
    fs::write(&keys, format!("k = '{}'\n", secret_text([7; 32]))).unwrap();
    fs::write(&denied, "mallory\n").unwrap();
    let mut config = Config::default();
    config.capture.link_keys = keys.display().to_string();
    config.fraud.denied_user_files = vec![denied.display().to_string()];
    let price = SignedPrice::of_micros(420_000).unwrap();
    let event = PricedEvent { campaign: "42", event_id: "e1" };
    let token = read_link_keys(&keys).unwrap().sign_price(event, price, "").unwrap();
    let gate = local_gate(&config, "web", Hidden::of(&[Subject::user("erased").unwrap()]));
    let pass = |campaign: &str, user: &str, now_ms: u64| {
        let row =
            json!({ "timestamp": TIME_MS, "ad_id": 7, "event_id": "e1", "user_id": user, "impression_token": token });
        let fields = json_row::parse(row.to_string().as_bytes()).unwrap();
        let named = NamedFields { columns: &Columns::default(), fields: &fields };
        admit_row(&gate, &ClickRules::default().click(1, b"", &named).unwrap(), &TextId::of(campaign).unwrap(), now_ms)
    };
    let click = pass("42", "ann", 2 * TIME_MS).unwrap();
    assert_eq!((click.id(), click.ingest_time_ms), (ClickId::foreign("web", 42, "e1"), TIME_MS));
    assert_eq!(SignedPrice::of_token(&click.impression_token).map(SignedPrice::micros), Some(420_000));
    assert_eq!(click.evidence, 0);
    assert_eq!(pass("42", "erased", 2 * TIME_MS), Ok(Click { user_id: String::new(), ..click }));
    assert_ne!(pass("42", "mallory", TIME_MS).unwrap().evidence, 0, "a denied user is invalid");
    assert_eq!(pass("43", "ann", TIME_MS), Err(ClickRefusal::PriceTokenForged));
    assert!(matches!(pass("42", "ann", TIME_MS - 3_600_000), Err(ClickRefusal::Ahead { .. })));
}
