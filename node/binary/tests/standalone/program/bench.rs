//! The options of `clicktally bench`.

use clap::ValueEnum;
use clicktally_kafka::FetchBy;
use clicktally_program::tools::bench::FetchName;

#[test]
fn a_reader_is_typed_as_the_configuration_writes_it() {
    for name in FetchName::value_variants() {
        let typed = name.to_possible_value().expect("no reader is hidden").get_name().to_owned();
        let written = serde_json::to_value(FetchBy::from(*name)).expect("a reader has a name");
        assert_eq!(written, serde_json::Value::String(typed));
    }
}
