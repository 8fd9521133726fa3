//! HTML and XML in which no value can become markup.

use std::fmt::{self, Display, Formatter, Write};

/// Appends a literal as it is, and its values escaped. A value must be an argument: `concat!` makes the compiler refuse
/// `{name}` inside the literal, because that value would not be escaped.
#[macro_export]
macro_rules! markup {
    ($out:expr, $literal:literal $(, $value:expr)* $(,)?) => {{
        use std::fmt::Write as _;
        // Writing to a string cannot fail.
        let _ = write!($out, concat!($literal) $(, $crate::markup::Escaped(&$value))*);
    }};
}
pub(crate) use markup;

/// Safe in text and in quoted attributes. Characters that XML does not allow become U+FFFD.
pub struct Escaped<'a, T: ?Sized>(pub &'a T);

impl<T: Display + ?Sized> Display for Escaped<'_, T> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(Escaping(out), "{}", self.0)
    }
}

struct Escaping<'a, 'b>(&'a mut Formatter<'b>);

impl Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match character {
                '&' => self.0.write_str("&amp;")?,
                '<' => self.0.write_str("&lt;")?,
                '>' => self.0.write_str("&gt;")?,
                '"' => self.0.write_str("&quot;")?,
                '\'' => self.0.write_str("&#39;")?,
                '\n' | '\t' => self.0.write_char(character)?,
                '\u{fffe}' | '\u{ffff}' => self.0.write_char(char::REPLACEMENT_CHARACTER)?,
                _ if character.is_control() => self.0.write_char(char::REPLACEMENT_CHARACTER)?,
                _ => self.0.write_char(character)?,
            }
        }
        Ok(())
    }
}
