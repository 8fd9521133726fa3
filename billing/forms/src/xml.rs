//! Writes XML with indentation.

use std::fmt::Display;
use std::io;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

pub(crate) struct Xml(Writer<Vec<u8>>);

impl Xml {
    /// A document whose root has these attributes. `inside` writes the rest.
    pub(crate) fn document(
        root: &str,
        attributes: &[(&str, &str)],
        inside: impl FnOnce(&mut Xml) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let mut xml = Xml(Writer::new_with_indent(Vec::new(), b' ', 2));
        xml.0.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
        xml.element(root, attributes, inside)?;
        let mut bytes = xml.0.into_inner();
        bytes.push(b'\n');
        Ok(bytes)
    }

    pub(crate) fn group(&mut self, name: &str, inside: impl FnOnce(&mut Xml) -> io::Result<()>) -> io::Result<()> {
        self.element(name, &[], inside)
    }

    pub(crate) fn text(&mut self, name: &str, text: impl Display) -> io::Result<()> {
        self.text_with(name, &[], text)
    }

    pub(crate) fn text_with(&mut self, name: &str, attributes: &[(&str, &str)], text: impl Display) -> io::Result<()> {
        let element = self.0.create_element(name).with_attributes(attributes.iter().copied());
        // XML cannot hold these characters, not even escaped.
        let is_forbidden = |character: char| character.is_control() || matches!(character, '\u{fffe}' | '\u{ffff}');
        element.write_text_content(BytesText::new(&text.to_string().replace(is_forbidden, "\u{fffd}")))?;
        Ok(())
    }

    fn element(
        &mut self,
        name: &str,
        attributes: &[(&str, &str)],
        inside: impl FnOnce(&mut Xml) -> io::Result<()>,
    ) -> io::Result<()> {
        let begin = quick_xml::events::BytesStart::new(name).with_attributes(attributes.iter().copied());
        let end = begin.to_end().into_owned();
        self.0.write_event(Event::Start(begin))?;
        inside(self)?;
        self.0.write_event(Event::End(end))
    }
}
