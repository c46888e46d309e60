//! Docker's service templates, such as `{{.Node.Hostname}}`.

/// The placeholder for a replica's number, counted from 1.
pub const SLOT: &str = ".Task.Slot";
/// The placeholder for the name of a replica's node.
pub const HOSTNAME: &str = ".Node.Hostname";
/// Prefix of the placeholders for `deploy.labels`.
pub const LABEL_PREFIX: &str = ".Service.Labels.";
/// All placeholders except labels.
pub const PLACEHOLDERS: [&str; 9] = [
    ".Service.Name",
    ".Service.ID",
    HOSTNAME,
    ".Node.ID",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    SLOT,
    ".Task.Name",
    ".Task.ID",
];

/// Replaces each `{{ name }}` for which `value` returns a string. Other braces are kept, because
/// they may be templates of the program in the container.
pub fn expand(text: &str, value: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split("{{");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("}}").and_then(|(name, rest)| Some((value(name.trim())?, rest))) {
            Some((value, rest)) => expanded.extend([value.as_str(), rest]),
            None => expanded.extend(["{{", part]),
        }
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_placeholders_are_replaced() {
        for (text, expected) in [
            ("db-{{.Task.Slot}}.{{ .Task.Slot }}", "db-2.2"),
            ("{{.Name}} {{.Task.Slot}}", "{{.Name}} 2"),
            ("{{ {{.Task.Slot", "{{ {{.Task.Slot"),
        ] {
            assert_eq!(expand(text, |name| (name == SLOT).then(|| "2".to_owned())), expected);
        }
    }
}
