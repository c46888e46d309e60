//! `--set KEY=VALUE`: changes to `jacod.yaml` that keep the rest of the file as it is.

use super::{CONFIG_FILE, Error, Target, dist, files};
use jaco_daemon::config::{self, Loaded};

/// Returns the target's configuration file with `settings` applied, and its values. Without a
/// file, the settings apply to the default one.
pub(crate) fn configure(target: &Target, settings: &[String]) -> Result<(String, Loaded), Error> {
    let existing = files::read(&target.at(CONFIG_FILE))?;
    let decoded = jaco_text::decode(existing.as_deref().unwrap_or(dist::CONFIG.as_bytes()));
    let mut text =
        decoded.map_err(|error| Error::Config(format!("{CONFIG_FILE}: {error}")))?.into_owned();
    for setting in settings {
        let is_key = |key: &str| {
            key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte))
        };
        match setting.split_once('=') {
            Some((key, value)) if is_key(key) && !value.contains(char::is_control) => {
                text = with_key(&text, key, value);
            }
            _ => return Err(Error::Config(format!("--set: {setting:?} is not KEY=VALUE"))),
        }
    }
    let loaded = config::load_text(&text, CONFIG_FILE);
    let cause = if settings.is_empty() { "" } else { "with --set, " };
    Ok((text, loaded.map_err(|faults| Error::Config(format!("{cause}{}", faults.join("; "))))?))
}

/// Replaces a key at the top level of `text`, or appends it. A dotted key is valid there, and
/// overrides a nested one above it.
fn with_key(text: &str, key: &str, value: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    let is_key = |line: &&str| line.split_once(':').is_some_and(|(name, _)| name.trim_end() == key);
    let start = lines.iter().position(is_key).unwrap_or(lines.len());
    let continues = |line: &&&str| line.starts_with([' ', '-']);
    let end = start + 1 + lines.iter().skip(start + 1).take_while(continues).count();
    let line = format!("{key}: {value}");
    lines.splice(start..end.min(lines.len()), [line.as_str()]);
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_replaced_with_its_block_or_appended() {
        let text = "#witness: []\nwitness:\n  - a:1\n- b:1\n# mesh\nwireguard:\n  mtu: 1400";
        let rest = "# mesh\nwireguard:\n  mtu: 1400\n";
        assert_eq!(
            with_key(text, "witness", "[c:1]"),
            format!("#witness: []\nwitness: [c:1]\n{rest}")
        );
        let appended = with_key(rest, "wireguard.mtu", "1300");
        assert_eq!(with_key(&appended, "wireguard.mtu", "1300"), appended);
        assert_eq!(config::load_text(&appended, "").unwrap().config.wireguard.mtu, 1300);
    }

    #[test]
    fn an_existing_file_is_kept_in_each_saved_form() {
        let root = tempfile::tempdir().unwrap();
        let target = Target { root: root.path().into(), prefix: "/usr".into(), systemd: false };
        let file = target.at(CONFIG_FILE);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        for (form, bytes) in jaco_text::samples::encodings("wg_port: 7\r\ndata_dir: /data\r\n") {
            std::fs::write(&file, bytes).unwrap();
            let (text, _) = configure(&target, &["wg_port=8".to_owned()]).unwrap();
            assert_eq!(text, "wg_port: 8\ndata_dir: /data\n", "{form}");
            assert_eq!(super::super::preflight::data_dir(&target), target.at("/data"), "{form}");
        }
    }
}
