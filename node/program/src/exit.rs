//! Ends the process without the exit handlers of C libraries.
//!
//! Threads of the runtime and of librdkafka may still run, since a dead broker must not delay the exit. The handlers,
//! such as OpenSSL's, free memory that those threads use. That can abort a subcommand which has done its work.

#![allow(unsafe_code)]

use std::io::Write;
use std::process::ExitCode;

pub(crate) fn with(code: ExitCode) -> ! {
    // An `ExitCode` does not tell its number.
    let number = (0..=u8::MAX).find(|&number| ExitCode::from(number) == code).unwrap_or(1);
    // A reader that has left is no error.
    let _ = std::io::stdout().flush();
    // SAFETY: the function takes no pointer, and does not return.
    unsafe { nix::libc::_exit(number.into()) }
}
