//! The binary form of SOPS: a JSON object with the whole original as its one value.

use super::{Metadata, Reader};
use crate::{Error, Keys};
use serde_json::{Map, Value};

const NAME: &str = "data";

pub(crate) fn decrypt(text: &str, keys: &Keys) -> Result<Vec<u8>, Error> {
    let mut values: Map<String, Value> = serde_json::from_str(text)
        .map_err(|error| Error::damaged(format!("line {} is not valid JSON", error.line())))?;
    let fields = values.remove("sops").unwrap_or_default();
    let value = match values.get(NAME) {
        Some(Value::String(value)) if values.len() == 1 => value,
        _ => return Err(Error::OtherForm("JSON")),
    };
    let mut reader = Reader::new(metadata(&fields), keys)?;
    let original = reader.value(NAME, value)?;
    reader.finish()?;
    Ok(original)
}

fn metadata(fields: &Value) -> Metadata<'_> {
    let of_age = |name: &str| {
        let entries = fields["age"].as_array().into_iter().flatten();
        Vec::from_iter(entries.filter_map(|entry| entry[name].as_str()))
    };
    Metadata {
        recipients: of_age("recipient"),
        encrypted_keys: of_age("enc"),
        has_key_groups: fields["key_groups"][0].is_object(),
        last_modified: fields["lastmodified"].as_str(),
        mac: fields["mac"].as_str(),
        mac_only_encrypted: fields["mac_only_encrypted"].as_bool().unwrap_or(false),
    }
}
