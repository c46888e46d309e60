//! Describes what differs from the files because of `jaco scale` or `jaco stop`.

use crate::{Globals, notice};
use jaco_endpoints::view::{DeploymentRow, DeploymentState, OverrideView};

/// Prints the services that an apply starts, and the counts that it leaves overridden.
pub(crate) fn announce(
    globals: &Globals,
    deployment: &str,
    started: &[String],
    overrides: &[OverrideView],
) {
    if !started.is_empty() {
        notice(globals, &format!("Stopped services to start: {}", started.join(", ")));
    }
    for scaling in overrides {
        notice(globals, &format!("note: {}", scaled(deployment, scaling)));
    }
}

/// Renders the section of `status`. It is empty if everything follows the files.
pub(crate) fn section(rows: &[DeploymentRow]) -> String {
    let mut text = String::new();
    for DeploymentRow { name, state, stopped, overrides, .. } in rows {
        if *state == DeploymentState::Deleting {
            continue;
        }
        let targets = if state.is_stopped_or_stopping() {
            vec![name.clone()]
        } else {
            stopped.iter().map(|service| format!("{name}/{service}")).collect()
        };
        for target in targets {
            text.push_str(&format!("{target} is stopped; undo: jaco start {target}\n"));
        }
        text.extend(overrides.iter().map(|scaling| scaled(name, scaling) + "\n"));
    }
    if text.is_empty() { text } else { format!("\nOverrides:\n{text}") }
}

fn scaled(deployment: &str, OverrideView { service, file, replicas }: &OverrideView) -> String {
    let target = format!("{deployment}/{service}");
    format!(
        "{target} is scaled to {replicas}, the files say {file}; undo: jaco scale {target}={file}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_override_names_the_command_that_ends_it() {
        let row = |name: &str, state: &str| DeploymentRow {
            name: name.to_owned(),
            state: state.into(),
            stopped: vec!["db".to_owned()],
            ..DeploymentRow::default()
        };
        let overrides = vec![OverrideView { service: "web".to_owned(), file: 2, replicas: 0 }];
        let shop = DeploymentRow { overrides, ..row("shop", "active") };
        assert_eq!(
            section(&[row("blog", "stopped"), row("old", "deleting"), shop]),
            "
Overrides:
blog is stopped; undo: jaco start blog
shop/db is stopped; undo: jaco start shop/db
shop/web is scaled to 0, the files say 2; undo: jaco scale shop/web=2
"
        );
    }
}
