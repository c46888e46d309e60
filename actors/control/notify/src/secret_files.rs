//! Reads the files that a channel names. They are read for each message, so a change needs no
//! reload.

use jaco_config::HookUrl;
use std::path::Path;

/// Returns the text of a file without its final line break.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Like [`read`], with empty text for no file.
pub(crate) fn read_optional(path: Option<&Path>) -> Result<String, String> {
    path.map_or(Ok(String::new()), read)
}

pub(crate) fn read_url(url: &HookUrl) -> Result<String, String> {
    match url {
        HookUrl::Inline(url) => Ok(url.reveal().to_owned()),
        HookUrl::File(path) => Ok(read(path)?.trim().to_owned()),
    }
}
