//! libfaketime, which gives a process another wall clock.

use std::path::Path;
use std::sync::LazyLock;

/// Why something is skipped.
pub const MISSING: &str = "libfaketime is not installed";

/// Where Debian, Fedora and its own installation put it.
static LIBRARY: LazyLock<Option<String>> = LazyLock::new(|| {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let files =
        [debian.as_str(), "/usr/lib64", "/usr/local/lib"].map(|folder| format!("{folder}/faketime/libfaketimeMT.so.1"));
    files.into_iter().find(|file| Path::new(file).exists())
});

/// Loads the library, and leaves the monotonic clock true. `None` if it is not installed.
pub fn environment() -> Option<[(&'static str, &'static str); 2]> {
    Some([("LD_PRELOAD", LIBRARY.as_deref()?), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")])
}
