//! What a subcommand prints.

use std::io::{ErrorKind, Write};

use clap::ValueEnum;

/// How results are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Table,
    Json,
}

/// Prints a line. A reader that has seen enough, as `head` does, stops no work half way.
pub fn say(text: &str) {
    if let Err(error) = writeln!(std::io::stdout(), "{text}") {
        assert!(error.kind() == ErrorKind::BrokenPipe, "cannot write the output: {error}");
    }
}

/// Replaces the characters that a terminal obeys, except line feeds: control characters, and overrides of direction.
pub fn printable(text: &str) -> String {
    let is_obeyed = |letter: char| {
        (letter.is_control() && letter != '\n') || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.replace('\t', " ").replace(is_obeyed, "\u{fffd}")
}
