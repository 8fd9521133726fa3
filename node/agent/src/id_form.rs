//! How generated clicks name their ads and campaigns.

use clap::ValueEnum;
use clicktally_proto::identity::id_text::TextId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum IdForm {
    /// `ad_7`, `campaign_3`.
    Text,
    /// 7, 3.
    Number,
}

impl IdForm {
    pub fn ad(self, number: u64) -> TextId {
        self.named("ad", number)
    }

    pub fn campaign(self, number: u64) -> TextId {
        self.named("campaign", number)
    }

    fn named(self, kind: &str, number: u64) -> TextId {
        match self {
            IdForm::Text => TextId::of(format!("{kind}_{number}")).expect("a short text without control characters"),
            IdForm::Number => TextId { id: number, text: String::new() },
        }
    }
}
