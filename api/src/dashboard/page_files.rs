//! The files that the page loads, and their common version.

use std::sync::LazyLock;

use sha2::{Digest, Sha256};

pub struct PageFile {
    pub name: &'static str,
    pub content_type: &'static str,
    pub content: &'static str,
}

const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const IMAGE: &str = "image/svg+xml";

macro_rules! page_files {
    ($($name:literal $content_type:ident,)+) => {
        &[$(PageFile { name: $name, content_type: $content_type, content: include_str!(concat!("page/", $name)) },)+]
    };
}

static FILES: &[PageFile] = page_files![
    "icon.svg" IMAGE,
    "style.css" STYLE,
    "views.css" STYLE,
    "access.js" SCRIPT,
    "account_forms.js" SCRIPT,
    "address.js" SCRIPT,
    "ads.js" SCRIPT,
    "advertisers.js" SCRIPT,
    "anomalies.js" SCRIPT,
    "attribution.js" SCRIPT,
    "billing.js" SCRIPT,
    "budgets.js" SCRIPT,
    "calendar.js" SCRIPT,
    "campaign_form.js" SCRIPT,
    "campaign_list.js" SCRIPT,
    "campaign_view.js" SCRIPT,
    "cluster.js" SCRIPT,
    "csv.js" SCRIPT,
    "customer.js" SCRIPT,
    "delivery.js" SCRIPT,
    "dom.js" SCRIPT,
    "form.js" SCRIPT,
    "fraud.js" SCRIPT,
    "invalid_clicks.js" SCRIPT,
    "invoice_list.js" SCRIPT,
    "invoice_view.js" SCRIPT,
    "link_faults.js" SCRIPT,
    "live.js" SCRIPT,
    "main.js" SCRIPT,
    "metrics.js" SCRIPT,
    "night.js" SCRIPT,
    "overview.js" SCRIPT,
    "payment_form.js" SCRIPT,
    "unknown_campaigns.js" SCRIPT,
    "planned_terms.js" SCRIPT,
    "publishers.js" SCRIPT,
    "quality.js" SCRIPT,
    "question.js" SCRIPT,
    "rankings.js" SCRIPT,
    "reconciliation.js" SCRIPT,
    "region_names.js" SCRIPT,
    "refusals.js" SCRIPT,
    "regions.js" SCRIPT,
    "requests.js" SCRIPT,
    "returns.js" SCRIPT,
    "session.js" SCRIPT,
    "sign_in.js" SCRIPT,
    "staff.js" SCRIPT,
    "statement.js" SCRIPT,
    "status.js" SCRIPT,
    "stream.js" SCRIPT,
    "summary.js" SCRIPT,
    "toolbar.js" SCRIPT,
    "trend.js" SCRIPT,
    "types.js" SCRIPT,
    "views.js" SCRIPT,
    "webhook.js" SCRIPT,
    "words.js" SCRIPT,
];

/// The same for all files, because scripts name each other without a version.
pub static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hash = Sha256::new();
    for file in FILES {
        hash.update(file.name);
        hash.update(file.content);
    }
    hex::encode(&hash.finalize()[..8])
});

pub fn page_file(name: &str) -> Option<&'static PageFile> {
    FILES.iter().find(|file| file.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// About 100,000 of them are the names of regions, which only a view with regions loads.
    const BYTES_MAX: usize = 360_000;

    #[test]
    fn the_page_is_small_and_every_file_of_its_folder_is_served() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/dashboard/page");
        let entries: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap()).collect();
        let bytes: u64 = entries.iter().map(|entry| entry.metadata().unwrap().len()).sum();
        assert!(bytes <= BYTES_MAX as u64, "{bytes} bytes");
        let there: BTreeSet<String> =
            entries.iter().map(|entry| entry.file_name().to_str().unwrap().to_owned()).collect();
        let served = FILES.iter().map(|file| file.name.to_owned()).chain(["index.html".to_owned()]).collect();
        assert_eq!(there, served);
    }

    /// The browser enforces this as well. Here it names the file.
    #[test]
    fn no_file_makes_markup_of_text_or_names_another_host() {
        for file in FILES {
            let text = file.content.replace("http://www.w3.org/2000/svg", "");
            for banned in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "http://", "https://"]
            {
                assert!(!text.contains(banned), "{}: {banned}", file.name);
            }
        }
    }
}
