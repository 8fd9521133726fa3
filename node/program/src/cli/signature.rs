//! The signature of an operator.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

/// Who decides what no rule of the cluster does.
#[derive(Debug, Args)]
pub(super) struct Signature {
    /// Who decides this. It is recorded.
    #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
    pub(super) by: String,
    /// The reason. It is recorded.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(super) reason: String,
}
