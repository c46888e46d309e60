//! The dotenv form of SOPS: comments, and lines that are split at their first `=`.
//!
//! To SOPS, quotes and `export` are ordinary text, and `\n` is the only escape.

use super::{Metadata, Reader};
use crate::{Error, Keys};
use std::collections::BTreeMap;

/// The start of the names of the metadata.
const PREFIX: &str = "sops_";

#[derive(Default)]
struct Document<'a> {
    lines: Vec<Line<'a>>,
    /// The metadata, by name without [`PREFIX`].
    fields: BTreeMap<&'a str, String>,
}

enum Line<'a> {
    Comment(&'a str),
    Variable { name: &'a str, value: String },
}

pub(crate) fn decrypt(text: &str, keys: &Keys) -> Result<Vec<u8>, Error> {
    let text = with_line_feeds(text);
    let document = Document::parse(&text)?;
    let mut reader = Reader::new(document.metadata(), keys)?;
    let mut original = Vec::new();
    for line in &document.lines {
        let (start, rest) = match line {
            Line::Comment(comment) => ("#".to_owned(), reader.comment(comment)),
            Line::Variable { name, value } => (format!("{name}="), reader.value(name, value)?),
        };
        original.extend(start.bytes());
        original.extend(Vec::from_iter(rest.split(|byte| *byte == b'\n')).join(&b"\\n"[..]));
        original.push(b'\n');
    }
    reader.finish()?;
    Ok(original)
}

/// Undoes the line ends of an editor, or of git on Windows. If only some lines end with CR, it
/// belongs to their unencrypted values, and the MAC covers it.
fn with_line_feeds(text: &str) -> String {
    let is_converted = text.matches("\r\n").count() == text.matches('\n').count();
    if is_converted { text.replace("\r\n", "\n").replace('\r', "\n") } else { text.to_owned() }
}

impl<'a> Document<'a> {
    fn parse(text: &'a str) -> Result<Document<'a>, Error> {
        let mut document = Document::default();
        for (number, line) in (1..).zip(text.split('\n')) {
            if let Some(comment) = line.strip_prefix('#') {
                document.lines.push(Line::Comment(comment));
            } else if let Some((name, value)) = line.split_once('=') {
                document.add(number, name, value.replace("\\n", "\n"))?;
            } else if !line.trim().is_empty() {
                return Err(Error::damaged(format!("line {number} is not NAME=value")));
            }
        }
        Ok(document)
    }

    fn add(&mut self, number: usize, name: &'a str, value: String) -> Result<(), Error> {
        let Some(field) = name.strip_prefix(PREFIX) else {
            self.lines.push(Line::Variable { name, value });
            return Ok(());
        };
        if field == "mac" && value.starts_with(['"', '\'']) {
            return Err(Error::damaged("its values were put in quotes afterwards"));
        }
        if self.fields.insert(field, value).is_some() {
            return Err(Error::damaged(format!("line {number} repeats a field of SOPS")));
        }
        Ok(())
    }

    /// Nested fields have names such as `age__list_0__map_enc`.
    fn metadata(&self) -> Metadata<'_> {
        let field = |name: &str| self.fields.get(name).map(|value| value.trim());
        let of_age = |name: &str| {
            Vec::from_iter(
                (0..).map_while(|index| field(&format!("age__list_{index}__map_{name}"))),
            )
        };
        Metadata {
            recipients: of_age("recipient"),
            encrypted_keys: of_age("enc"),
            has_key_groups: self.fields.keys().any(|name| name.starts_with("key_groups__")),
            last_modified: field("lastmodified"),
            mac: field("mac"),
            mac_only_encrypted: field("mac_only_encrypted") == Some("true"),
        }
    }
}
