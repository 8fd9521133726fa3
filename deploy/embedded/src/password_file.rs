//! The file in which a service keeps its password.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::error::EmbeddedError;

const PASSWORD_BYTES: usize = 16;

/// Reads the password from `file`. Without a well-formed password there, draws one from the kernel's randomness.
pub(crate) fn read_or_draw_password(file: &Path) -> Result<String, EmbeddedError> {
    if let Ok(password) = std::fs::read_to_string(file)
        && hex::decode(&password).is_ok_and(|bytes| bytes.len() == PASSWORD_BYTES)
    {
        return Ok(password);
    }
    let mut random = [0_u8; PASSWORD_BYTES];
    let source = Path::new("/dev/urandom");
    File::open(source)
        .and_then(|mut device| device.read_exact(&mut random))
        .map_err(EmbeddedError::io("read", source))?;
    Ok(hex::encode(random))
}

/// Only our user may read the file.
pub(crate) fn store_password(file: &Path, password: &str) -> Result<(), EmbeddedError> {
    if holds(file, password) { Ok(()) } else { write_durably(file, password, 0o600) }
}

pub(crate) fn holds(file: &Path, text: &str) -> bool {
    std::fs::read_to_string(file).is_ok_and(|found| found == text)
}

pub(crate) fn write_durably(file: &Path, text: &str, mode: u32) -> Result<(), EmbeddedError> {
    let partial = file.with_added_extension("partial");
    let _ = std::fs::remove_file(&partial);
    let write = || {
        let mut written = File::options().write(true).create_new(true).mode(mode).open(&partial)?;
        written.write_all(text.as_bytes())?;
        written.sync_all()?;
        std::fs::rename(&partial, file)?;
        File::open(file.with_file_name("."))?.sync_all()
    };
    write().map_err(EmbeddedError::io("write", file))
}
