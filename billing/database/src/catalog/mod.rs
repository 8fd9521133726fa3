//! Schema `catalog`: who the advertisers are, and what they agreed to.

pub mod advertiser;
pub mod attribution_window;
pub mod campaign_history;
pub mod campaign_order;
pub mod campaign_terms;
pub mod credit_limit;
pub mod terms_export;

mod attributed_click;
mod backdating;
mod change;
mod id_text;
mod report_reader;

pub(crate) use advertiser::newest_advertisers;
pub use advertiser::{
    Address, Advertiser, AdvertiserChange, ChosenTax, NewAdvertiser, Precondition, advertiser, set_advertiser,
    some_advertisers,
};
pub use attributed_click::{Attributions, attribute_clicks};
pub use backdating::{BackdatingRefusal, note_backdating, pending_backdating};
pub use campaign_order::{CampaignOrder, Order, campaign_order, set_order};
pub use campaign_terms::{NewTerms, RefusedTerms, Terms, add_terms, all_terms, newest_revisions, terms_since};
pub use change::{CatalogueChange, ExportedAd, ExportedCatalogue, ExportedRevision};
pub use id_text::{TextCopy, keep_texts, set_text_copy, text_copy, texts_without_id, written, written_all};
pub use report_reader::{grant_reports, revoke_reports};
pub use terms_export::{TermsExport, exports, note_exports};
