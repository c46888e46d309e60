//! `jaco why`: prints a chain of checks and highlights the first that fails.

use crate::connect::client::Client;
use crate::output::{hanging, paragraphs, show};
use crate::wait::failed_revision;
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{WhyQuestion, WhyStep, WhyView};

/// Keywords that select the kind of subject.
pub(crate) const KINDS: [&str; 6] = ["cert", "name", "node", "path", "replica", "route"];
/// Another keyword. Without a node, it is still the name of a deployment.
pub(crate) const DISK: &str = "disk";

/// find out why something does not work
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "why")]
pub(crate) struct Why {
    /// a deployment, service, replica, node or domain; or one of `node NODE`, `disk NODE`,
    /// `route DOMAIN[/PATH]`, `cert DOMAIN`, `name NAME` and `path FROM TO`
    #[argh(positional, arg_name = "SUBJECT")]
    words: Vec<String>,
    /// the replica that resolves the name or opens the connection
    #[argh(option, arg_name = "REPLICA")]
    from: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Why) -> Outcome {
    if let ([keyword, node], None) = (verb.words.as_slice(), &verb.from)
        && keyword == DISK
    {
        return super::why_disk::run(globals, client, node);
    }
    let question = match (verb.words.as_slice(), &verb.from) {
        ([], None) => {
            WhyQuestion { subject: Some(project::deployment(globals, None)?), ..Default::default() }
        }
        (words, from) => question(words, from.as_deref())?,
    };
    // A node or domain wins over a service of its name, and only the daemon knows those.
    let view = match client.call(jaco_endpoints::Why { query: question.clone() }) {
        Err(failure) if project::is_unknown(&failure) => with_services(globals, client, question)
            .and_then(|query| client.call(jaco_endpoints::Why { query })),
        view => view,
    };
    if verb.words == [DISK] && view.as_ref().is_err_and(project::is_unknown) {
        return Err(Failure::usage("why disk needs a NODE; `jaco node list` shows them"));
    }
    let mut view = view?;
    client.block_on(failed_revision::add_log_tail(client, &mut view.failure));
    show(globals, &view, || text(globals, &view) + &failed_revision::text(globals, &view.failure));
    Ok(())
}

/// Replaces the bare names of the project's services.
fn with_services(
    globals: &Globals,
    client: &Client,
    mut question: WhyQuestion,
) -> Result<WhyQuestion, Failure> {
    for word in [&mut question.subject, &mut question.from, &mut question.to].into_iter().flatten()
    {
        let (name, port) = word.split_at(word.find(':').unwrap_or(word.len()));
        *word = project::target(globals, client, Some(name))? + port;
    }
    Ok(question)
}

/// Parses the arguments. `<deployment>/<service>` is accepted wherever a replica is.
fn question(words: &[String], from: Option<&str>) -> Result<WhyQuestion, Failure> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let some = |text: &str| Some(text.to_owned());
    let mut question = WhyQuestion { from: from.map(str::to_owned), ..WhyQuestion::default() };
    match (words.as_slice(), from) {
        (["name", name], Some(_)) => question.name = some(name),
        // As for `path`, the source may be positional instead of `--from`.
        (["name", name, source], None) => {
            (question.name, question.from) = (some(name), some(source));
        }
        (["name", _], None) => {
            return Err(Failure::usage("why name needs --from REPLICA"));
        }
        (["path", to], Some(_)) => question.to = some(to),
        (["path", source, to], None) => {
            (question.from, question.to) = (some(source), some(to));
        }
        (["route", route], None) => question.route = some(route),
        (["cert", domain], None) => question.cert = some(domain),
        (["node", node], None) => question.node = some(node),
        (["replica", subject], None) => question.subject = some(subject),
        ([subject], None) if !KINDS.contains(subject) => question.subject = some(subject),
        _ => {
            return Err(Failure::usage(
                "expected REPLICA, DEPLOYMENT, DOMAIN, node HOST, disk HOST, name NAME --from \
                 REPLICA, path FROM TO[:PORT], route DOMAIN[/PATH], or cert DOMAIN",
            ));
        }
    }
    Ok(question)
}

/// Formats the summary, the steps in order, and the hint for the first failure.
fn text(globals: &Globals, view: &WhyView) -> String {
    let summary =
        if globals.width().is_some() { view.short_summary() } else { view.summary.as_str() };
    let mut text = paragraphs(globals, &format!("{} {}: {summary}\n", view.kind, view.subject));
    let width = view.chain.iter().map(|link| link.step.len()).max().unwrap_or_default();
    let is_waiting = view.is_waiting();
    let mut is_first = true;
    for link in &view.chain {
        let mark = mark(globals, link, is_first, is_waiting);
        is_first &= !link.is_broken();
        let code = link.code.as_ref().map(|code| format!("{code}: ")).unwrap_or_default();
        let step = &link.step;
        let detail = &link.detail;
        let source = &link.source;
        let source = if source == "state" { String::new() } else { format!("  [{source}]") };
        let prefix = format!("{mark} {step:width$}  ");
        text.push_str(&hanging(globals, &prefix, &format!("{code}{detail}{source}")));
    }
    if let Some(hint) = &view.hint {
        let options = options(hint);
        if globals.width().is_some() && options.len() > 2 {
            text.push_str("Fix:\n");
            text.extend(options.iter().map(|option| hanging(globals, "  - ", option)));
        } else {
            text.push_str(&paragraphs(globals, &format!("Fix: {hint}\n")));
        }
    }
    text
}

/// Splits a hint at its semicolons, unless one of them is part of a command.
fn options(hint: &str) -> Vec<&str> {
    let mut commands = hint.split('`').skip(1).step_by(2);
    if commands.any(|command| command.contains(';')) {
        return vec![hint];
    }
    hint.split("; ").collect()
}

/// Returns the marker for a step. The first broken one is highlighted.
fn mark(globals: &Globals, link: &WhyStep, is_first: bool, is_waiting: bool) -> String {
    let (mark, colour) = match (link.ok, is_first) {
        _ if link.warning => ("   warn", 33),
        (true, _) => ("   ok  ", 32),
        (false, true) if is_waiting => ("-> WAIT", 33),
        (false, false) if is_waiting => ("   wait", 33),
        (false, true) => ("-> FAIL", 31),
        (false, false) => ("   fail", 33),
    };
    if globals.is_coloured() { format!("\u{1b}[{colour}m{mark}\u{1b}[0m") } else { mark.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::SubjectKind;

    /// Returns the parsed query as JSON, or the error message.
    fn parsed(line: &str) -> String {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let verb = match Why::from_args(&["why"], &words) {
            Ok(verb) => verb,
            Err(exit) => return exit.output,
        };
        match question(&verb.words, verb.from.as_deref()) {
            Ok(question) => serde_json::to_string(&question).unwrap(),
            Err(failure) => failure.fault().unwrap().message.clone(),
        }
    }

    #[test]
    fn each_kind_of_question_is_read() {
        for (typed, query) in [
            ("shop-web-0", r#"{"subject":"shop-web-0"}"#),
            ("replica name", r#"{"subject":"name"}"#),
            ("node node-1", r#"{"node":"node-1"}"#),
            ("shop.test", r#"{"subject":"shop.test"}"#),
            ("route shop.test/api", r#"{"route":"shop.test/api"}"#),
            ("cert shop.test", r#"{"cert":"shop.test"}"#),
            ("name db --from shop-web-0", r#"{"name":"db","from":"shop-web-0"}"#),
            ("name db shop-web-0", r#"{"name":"db","from":"shop-web-0"}"#),
            ("path shop-web-0 shop-db-0:5432", r#"{"from":"shop-web-0","to":"shop-db-0:5432"}"#),
            ("path --from shop-web-0 10.0.0.1", r#"{"from":"shop-web-0","to":"10.0.0.1"}"#),
        ] {
            assert_eq!(parsed(typed), query, "{typed}");
        }
    }

    #[test]
    fn an_incomplete_question_is_rejected() {
        assert!(parsed("name db").contains("--from"));
        for typed in [
            "",
            "path",
            "path a",
            "route",
            "cert",
            "node",
            "name",
            "shop-web-0 shop-db-0",
            "a --from b",
        ] {
            assert!(parsed(typed).starts_with("expected REPLICA"), "{typed}: {}", parsed(typed));
        }
    }

    #[test]
    fn the_first_broken_link_stands_out() {
        let link = |step: &str, code: Option<&str>, source: &str| WhyStep {
            step: step.to_owned(),
            ok: code.is_none(),
            warning: false,
            ts: None,
            code: code.map(str::to_owned),
            detail: "as found".to_owned(),
            source: source.to_owned(),
        };
        let view = WhyView {
            failure: [].into(),
            subject: "a to b".to_owned(),
            kind: SubjectKind::Path,
            ok: false,
            summary: "broken at source_mesh: as found".to_owned(),
            headline: None,
            finding: None,
            waiting: Some(false),
            chain: vec![
                link("source", None, "state"),
                link("source_mesh", Some("mesh_dead"), "node-1"),
                link("target_mesh", Some("mesh_dead"), "node-2"),
            ],
            hint: Some("mend it".to_owned()),
        };
        let wanted = "path a to b: broken at source_mesh: as found
   ok   source       as found
-> FAIL source_mesh  mesh_dead: as found  [node-1]
   fail target_mesh  mesh_dead: as found  [node-2]
Fix: mend it
";
        assert_eq!(text(&Globals::plain(), &view), wanted);
        assert_eq!(view.short_summary(), view.summary);
        let stated = WhyView { headline: Some("broken".to_owned()), ..view };
        assert_eq!(stated.short_summary(), "broken");
    }

    #[test]
    fn a_hint_is_split_only_between_its_commands() {
        assert_eq!(options("wait; `a` restores; `b` ends"), ["wait", "`a` restores", "`b` ends"]);
        assert_eq!(options("wait; run `a; b`"), ["wait; run `a; b`"]);
    }

    #[test]
    fn a_warning_is_neither_ok_nor_a_failure() {
        for ok in [true, false] {
            let step = WhyStep { ok, warning: true, ..WhyStep::default() };
            assert_eq!(mark(&Globals::plain(), &step, true, false).trim(), "warn");
        }
    }
}
