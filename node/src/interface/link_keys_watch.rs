//! The keys of signed links.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clicktally_api::access::signed_link::{LinkKeys, Links};

use clicktally_listener::{FollowedFiles, text_of};

/// Reads a file of keys: `NAME = "SECRET"` in each line.
pub fn read_link_keys(path: &Path) -> anyhow::Result<LinkKeys> {
    link_keys(&text_of(path)?, path)
}

fn link_keys(text: &str, path: &Path) -> anyhow::Result<LinkKeys> {
    // The library's error could repeat a secret.
    let secrets: Option<BTreeMap<String, String>> = toml::from_str(text).ok();
    let secrets = secrets.with_context(|| format!("{} must have lines like NAME = \"SECRET\"", path.display()))?;
    LinkKeys::new(&secrets).with_context(|| path.display().to_string())
}

/// The links of a node, and the file of keys that they follow.
pub struct LinkKeysWatch {
    links: Arc<Links>,
    path: PathBuf,
    text: String,
}

impl LinkKeysWatch {
    /// `file`: as configured. Without one, no link is followed, and there is nothing to watch.
    ///
    /// # Errors
    /// The file cannot be used.
    pub fn open(file: &str, trusted_proxies: usize) -> anyhow::Result<(Arc<Links>, Option<LinkKeysWatch>)> {
        if file.is_empty() {
            return Ok((Arc::new(Links::new(LinkKeys::default(), trusted_proxies)), None));
        }
        let path = PathBuf::from(file);
        let text = text_of(&path).context("capture.link_keys")?;
        let links = Arc::new(Links::new(link_keys(&text, &path).context("capture.link_keys")?, trusted_proxies));
        Ok((Arc::clone(&links), Some(LinkKeysWatch { links, path, text })))
    }
}

impl FollowedFiles for LinkKeysWatch {
    fn look(&mut self) -> anyhow::Result<bool> {
        let text = text_of(&self.path)?;
        let has_changed = text != self.text;
        if has_changed {
            self.links.replace(link_keys(&text, &self.path)?);
            self.text = text;
        }
        Ok(has_changed)
    }
}
