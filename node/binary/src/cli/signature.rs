//! The signature of an operator.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

/// Who decides what no rule of the cluster does.
#[derive(Debug, Args)]
pub(super) struct Signature {
    /// Who decides.
    #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
    pub(super) by: String,
    /// Why.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(super) reason: String,
}
