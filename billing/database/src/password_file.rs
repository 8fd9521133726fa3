//! A password that may change while connections are open: `?password_file=FILE` in the URL of the database.

use parking_lot::Mutex;
use url::Url;

use crate::error::DatabaseError;

const PARAMETER: &str = "password_file";

pub(crate) struct PasswordFile {
    path: String,
    in_use: Mutex<Option<String>>,
}

impl std::fmt::Debug for PasswordFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PasswordFile({})", self.path)
    }
}

impl PasswordFile {
    /// Takes the parameter out of the URL, because the driver does not know it.
    pub(crate) fn take_from(url: &mut Url) -> Option<PasswordFile> {
        let (mut own, others): (Vec<_>, Vec<_>) =
            url.query_pairs().into_owned().partition(|(name, _)| name == PARAMETER);
        let (_, path) = own.pop()?;
        url.query_pairs_mut().clear().extend_pairs(others);
        Some(PasswordFile { path, in_use: Mutex::default() })
    }

    /// Hands the password to `take` the first time, and whenever it has changed.
    ///
    /// # Errors
    /// `Url`: the file cannot be read.
    pub(crate) fn if_changed(&self, take: impl FnOnce(&str)) -> Result<(), DatabaseError> {
        let mut in_use = self.in_use.lock();
        let line = std::fs::read_to_string(&self.path)
            .map_err(|error| DatabaseError::Url(format!("cannot read its {PARAMETER}, {}: {error}", self.path)))?;
        if in_use.as_ref() != Some(&line) {
            take(line.trim_end_matches(['\r', '\n']));
            *in_use = Some(line);
        }
        Ok(())
    }
}
