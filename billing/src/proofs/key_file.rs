//! The file with the key that signs proofs.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use clicktally_proof::{PublicKey, SigningKey};

use crate::error::BillingError;

/// Writes a new key, which only the file's owner can read. `name` names the signer, such as
/// `clicktally.example/invoices`.
///
/// # Errors
/// `KeyFile`, also if the file exists, because overwriting a key would lose it.
#[allow(clippy::disallowed_methods)] // A secret key must not be one that can be drawn again.
pub fn make_key(path: &Path, name: &str) -> Result<PublicKey, BillingError> {
    let seed: [u8; 32] = rand::random();
    let secret = SigningKey::secret_text(name, &seed);
    let secret = secret.ok_or_else(|| of_file(path, &"the name must have no space and no plus, and not be empty"))?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| {
        writeln!(file, "{secret}")?;
        file.sync_all()
    })
    .map_err(|error| of_file(path, &error))?;
    Ok(read_key(path)?.public())
}

/// # Errors
/// `KeyFile`.
pub fn read_key(path: &Path) -> Result<SigningKey, BillingError> {
    let text = fs::read_to_string(path).map_err(|error| of_file(path, &error))?;
    SigningKey::read(&text).map_err(|error| of_file(path, &error))
}

fn of_file(path: &Path, detail: &dyn std::fmt::Display) -> BillingError {
    BillingError::KeyFile { path: path.display().to_string(), detail: detail.to_string() }
}
