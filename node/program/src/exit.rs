//! Ends the process without the exit handlers of C libraries.
//!
//! Threads of the runtime and of librdkafka may still run, since a dead broker must not delay the exit. The handlers,
//! such as OpenSSL's, free memory that those threads may still use.
//!
//! Every writer ends its lines, so stdout holds nothing. A flush would wait for a thread that a stalled reader blocks.

use std::process::ExitCode;

pub(crate) fn with(code: ExitCode) -> ! {
    // An `ExitCode` does not tell its number.
    let number = (0..=u8::MAX).find(|&number| ExitCode::from(number) == code).unwrap_or(1);
    signal_hook::low_level::exit(number.into())
}
