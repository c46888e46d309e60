//! The plan, the progress and the final list of a rekey, as text.

use crate::Globals;
use crate::output::{hanging, list, one_line};
use jaco_endpoints::view::{RekeyPlanView, RekeyProgress, RekeyStep, RekeyView};

pub(super) fn plan(plan: &RekeyPlanView) -> String {
    let removed = plan.removed.iter().map(|node| format!("{}  {}", node.host, node.address));
    let lost = plan
        .removed
        .iter()
        .flat_map(|node| node.data.iter().map(|data| format!("{data}, on {}", node.host)));
    let members = plan.members.iter();
    let members =
        members.map(|node| format!("{}  {}  joined {}", node.host, node.address, node.joined_at));
    // A node reports its own address, and must not be able to hide a line with it.
    let clean = |line: String| one_line(&line);
    [
        list("These nodes are removed", removed.map(clean)),
        list("The cluster loses this data with them", lost.map(clean)),
        list("These nodes get the new keys, so check that all are yours", members.map(clean)),
        format!("Tokens to revoke:        {}\n", plan.tokens),
        format!("Certificates to replace: {}\n", plan.certificates),
    ]
    .concat()
}

pub(super) fn status(globals: &Globals, view: &RekeyView) -> String {
    let Some(at) = &view.rekeyed_at else {
        return format!("Never rekeyed, CA {}\n", view.ca_digest);
    };
    let mut text = format!("Rekeyed {at}, CA {}\n", view.ca_digest);
    text += &row(globals, "nodes", &view.nodes);
    text += &row(globals, "data key", &view.data_key);
    text += &row(globals, "ACME accounts", &view.accounts);
    text += &row(globals, "certificates", &view.certificates);
    text.extend(
        view.warnings.iter().map(|warning| hanging(globals, "warning: ", &one_line(warning))),
    );
    text + &steps(globals, &view.steps)
}

fn row(globals: &Globals, name: &str, progress: &RekeyProgress) -> String {
    let count = format!("{name:<15}{} of {}", progress.done, progress.total);
    if progress.open.is_empty() {
        return count + "\n";
    }
    let mut prefix = format!("{count:<23}  ");
    let mut text = String::new();
    for reason in &progress.open {
        text += &hanging(globals, &prefix, &one_line(reason));
        prefix = " ".repeat(prefix.len());
    }
    text
}

/// Items are not wrapped, so that a command can be copied.
pub(super) fn steps(globals: &Globals, steps: &[RekeyStep]) -> String {
    let mut text = "\nOnly you can do the rest:\n".to_owned();
    for (number, step) in (1..).zip(steps) {
        let end = if step.items.is_empty() { '.' } else { ':' };
        text += &hanging(globals, &format!("{number}. "), &format!("{}{end}", step.text));
        text.extend(step.items.iter().map(|item| format!("     {}\n", one_line(item))));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_lists_what_is_open_and_then_the_steps() {
        let open = vec!["b is down".to_owned(), "c is down".to_owned()];
        let view = RekeyView {
            rekeyed_at: Some("2027-01-05T09:12:04Z".to_owned()),
            ca_digest: "sha256:9c1e".to_owned(),
            nodes: RekeyProgress { done: 1, total: 3, open },
            warnings: vec!["a CA\nrefuses".to_owned()],
            steps: vec![RekeyStep { text: "Change".to_owned(), items: vec!["this".to_owned()] }],
            ..RekeyView::default()
        };
        let expected = "\
Rekeyed 2027-01-05T09:12:04Z, CA sha256:9c1e
nodes          1 of 3    b is down
                         c is down
data key       0 of 0
ACME accounts  0 of 0
certificates   0 of 0
warning: a CA refuses

Only you can do the rest:
1. Change:
     this
";
        assert_eq!(status(&Globals::plain(), &view), expected);
    }
}
