//! Finds the images and named contexts that a Dockerfile reads.
//!
//! The result only orders builds. `docker build` reports the errors of a Dockerfile.

use crate::Variables;

/// A `FROM` instruction and those that follow it.
struct Stage {
    /// In lower case; empty without `AS`.
    name: String,
    /// The operands of `FROM`, `COPY --from` and `RUN --mount=from`.
    inputs: Vec<String>,
}

/// Returns the inputs of the stage `target` (by default the last) and of the stages that it needs.
pub(crate) fn inputs(dockerfile: &str, arguments: &Variables, target: Option<&str>) -> Vec<String> {
    let stages = stages(dockerfile, arguments);
    let position =
        |name: &str| stages.iter().position(|stage| stage.name.eq_ignore_ascii_case(name));
    let mut needed = Vec::from_iter(target.map_or(stages.len().checked_sub(1), position));
    let mut found = Vec::new();
    let mut next = 0;
    while let Some(&index) = needed.get(next) {
        for input in stages.get(index).into_iter().flat_map(|stage| &stage.inputs) {
            // In `FROM base AS base`, the operand is an image.
            match position(input).filter(|stage| *stage != index).or(input.parse().ok()) {
                Some(stage) if !needed.contains(&stage) => needed.push(stage),
                None if !found.contains(input) => found.push(input.clone()),
                Some(_) | None => {}
            }
        }
        next += 1;
    }
    found
}

fn stages(dockerfile: &str, arguments: &Variables) -> Vec<Stage> {
    let mut stages = Vec::<Stage>::new();
    let mut globals = Variables::new();
    for line in instructions(dockerfile) {
        let mut words = line.split_whitespace();
        let keyword = words.next().unwrap_or_default().to_ascii_uppercase();
        match (keyword.as_str(), stages.last_mut()) {
            ("ARG", None) => {
                for word in words {
                    let (name, default) = word.split_once('=').unwrap_or((word, ""));
                    let value = arguments.get(name).cloned();
                    let value = value.unwrap_or_else(|| expand(default, &globals));
                    globals.insert(name.to_owned(), value);
                }
            }
            ("FROM", _) => {
                let mut operands = words.skip_while(|word| word.starts_with("--"));
                let inputs = Vec::from_iter(operands.next().map(|image| expand(image, &globals)));
                let name = operands.nth(1).unwrap_or_default().to_ascii_lowercase();
                stages.push(Stage { name, inputs });
            }
            ("COPY" | "RUN", Some(stage)) => {
                let flags = words.map_while(|word| word.strip_prefix("--"));
                let fields = flags.flat_map(|flag| flag.trim_start_matches("mount=").split(','));
                let sources = fields.filter_map(|field| field.strip_prefix("from="));
                stage.inputs.extend(sources.map(|source| expand(source, &globals)));
            }
            _ => {}
        }
    }
    stages
}

/// Joins continued lines, and drops comments and the bodies of here-documents.
fn instructions(dockerfile: &str) -> Vec<String> {
    let mut lines = dockerfile.trim_start_matches('\u{feff}').lines().map(str::trim);
    let mut instructions = Vec::new();
    let mut current = String::new();
    while let Some(line) = lines.find(|line| !line.is_empty() && !line.starts_with('#')) {
        current.push_str(line.trim_end_matches('\\'));
        if line.ends_with('\\') {
            continue;
        }
        for word in current.split_whitespace().filter_map(|word| word.strip_prefix("<<")) {
            let end = word.trim_matches(['-', '"', '\'']);
            let mut rest = lines.clone();
            if !end.is_empty() && rest.any(|line| line == end) {
                lines = rest;
            }
        }
        instructions.push(std::mem::take(&mut current));
    }
    instructions
}

/// Removes quotes, and replaces `$NAME`, `${NAME}`, `${NAME:-default}` and `${NAME:+other}`.
fn expand(word: &str, variables: &Variables) -> String {
    let mut text = word.replace(['"', '\''], "");
    // From the right, so that a variable in a default is replaced first.
    let mut limit = text.len();
    while let Some(start) = text[..limit].rfind('$') {
        let rest = &text[start + 1..];
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let (term, tail) = match rest.strip_prefix('{').and_then(|braced| braced.split_once('}')) {
            Some(parts) => parts,
            None => rest.split_at(rest.find(|c| !is_name(c)).unwrap_or(rest.len())),
        };
        let (name, modifier) = term.split_at(term.find(|c| !is_name(c)).unwrap_or(term.len()));
        let value = variables.get(name).map_or("", String::as_str);
        let value = match modifier.trim_start_matches(':').split_at_checked(1) {
            Some(("-", default)) if value.is_empty() => default,
            Some(("+", other)) if !value.is_empty() => other,
            _ => value,
        };
        // The mark keeps the value from lengthening the name of a variable before it.
        text = format!("{}\0{value}{tail}", &text[..start]);
        limit = start;
    }
    text.replace('\0', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inputs_of_the_needed_stages_are_found() {
        let shared = "FROM os AS one\nFROM other AS two\nFROM One\nCOPY --from=1 / /";
        let arguments = Variables::from([("GIVEN".to_owned(), "2".to_owned())]);
        for (dockerfile, target, expected) in [
            ("# FROM no\nfrom --platform=$BUILDPLATFORM \\\n # no\n  a:1 as b", None, "a:1"),
            ("ARG A=a GIVEN=1\nARG B=\"$A$A\"\nFROM ${B}:${NONE:-v$GIVEN}", None, "aa:v2"),
            ("ARG R\nFROM ${R:+$R/}a", None, "a"),
            (
                "FROM a\nCOPY --link --from=b / /\nRUN --mount=type=bind,from=c x --from=no",
                None,
                "a b c",
            ),
            ("FROM a\nRUN python <<-'END'\nfrom no import no\nEND\nCOPY --from=b / /", None, "a b"),
            ("FROM base AS base", None, "base"),
            (shared, None, "os other"),
            (shared, Some("one"), "os"),
            ("", None, ""),
        ] {
            assert_eq!(inputs(dockerfile, &arguments, target).join(" "), expected, "{dockerfile}");
        }
    }
}
