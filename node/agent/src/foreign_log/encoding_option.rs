//! The argument that names the encoding of a file.

use clap::Args;
use clicktally_foreign_logs::text::TextEncoding;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub struct EncodingOption {
    /// The encoding of a file without a byte order mark, such as windows-1252, shift_jis or utf-16le. Default: UTF-8.
    #[arg(long, value_name = "NAME")]
    encoding: Option<TextEncoding>,
}

impl EncodingOption {
    pub fn encoding(self) -> TextEncoding {
        self.encoding.unwrap_or_default()
    }
}
