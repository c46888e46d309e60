//! Checks that the daemon starts each task and thread in one of the forms of `jaco_kit::task`.
//!
//! The runtime swallows the panic of a bare task, and the daemon would go on without it.

/// The daemon's code.
const CHECKED: [&str; 2] = ["src/daemon/", "actors/"];

/// The kit defines the forms, and the mesh helper is another process, which aborts on any panic.
const EXEMPT: [&str; 2] = ["actors/lib/kit/", "actors/network/netmesh/src/helper/"];

/// Returns true if the rule applies to the file at this path below the root.
pub(super) fn applies_to(path: &str) -> bool {
    let is_below =
        |directories: &[&str]| directories.iter().any(|directory| path.starts_with(directory));
    let is_test = path.split(['/', '.']).any(|part| matches!(part, "tests" | "testing"));
    is_below(&CHECKED) && !is_below(&EXEMPT) && !is_test
}

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let code = super::sources::without_tests(text);
    let calls = ["spawn(", "spawn_local("].into_iter().flat_map(|call| code.match_indices(call));
    let bare = calls.filter(|(at, call)| is_bare(&code[..*at], &code[at + call.len()..]));
    let lines = bare.map(|(at, _)| code[..at].matches('\n').count() + 1);
    lines.map(|line| format!(":{line}: a bare spawn: use a form of jaco_kit::task")).collect()
}

/// Examines the text before the name of a call, and that after its opening parenthesis.
fn is_bare(before: &str, argument: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let line = before.rsplit('\n').next().unwrap_or_default();
    let is_no_call = line.ends_with(is_word) || line.ends_with("fn ") || line.contains("//");
    // The constructor of a driver, such as `Driver::spawn`, is checked where it is defined.
    let owner = line.strip_suffix("::").and_then(|path| path.rsplit(|c| !is_word(c)).next());
    let is_constructor = owner.is_some_and(|owner| owner.starts_with(char::is_uppercase));
    // A scope passes a panic on to its caller, and only a process is spawned without an argument.
    let is_no_task = line.ends_with("scope.") || argument.starts_with(')');
    let argument = argument.trim_start().trim_start_matches("jaco_kit::");
    let forms = ["essential(", "restarting(", "fallible(", "operation(", "awaited(", "isolated("];
    let call = argument.strip_prefix("task::");
    let has_form = call.is_some_and(|call| forms.iter().any(|form| call.starts_with(form)));
    !(is_no_call || is_constructor || is_no_task || has_form)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_tasks_and_threads_are_found_with_their_line() {
        for call in [
            "actix::spawn(async move { loop {} });",
            "tokio::task::spawn_local(serve(socket));",
            "self.runtime.spawn(task);",
            "tasks.spawn(task::blocking(work));",
            "std::thread::spawn(|| run());",
            "thread::Builder::new().name(name).spawn(move || run())?;",
        ] {
            let found = violations(&format!("fn start() {{\n    {call}\n}}\n"));
            assert!(found.len() == 1 && found[0].starts_with(":2: "), "{call}: {found:?}");
        }
    }

    #[test]
    fn the_forms_and_other_calls_of_that_name_pass() {
        for text in [
            "actix::spawn(task::essential(Branch::Root, \"api\", server));",
            "runtime.spawn(\n    task::restarting(Branch::Node, \"watch\", watch),\n);",
            "spawn_local(jaco_kit::task::isolated(\"connection\", serve(stream)));",
            "tokio::spawn(task::awaited(\"start\", start)).await",
            "tokio::spawn(task::operation(call));",
            "pub fn spawn(config: Config) {}",
            "jaco_dns::Driver::spawn(config, deliver)",
            "command.spawn()?; respawn(helper); spawn_blocking(work);",
            "std::thread::scope(|scope| scope.spawn(list).join())",
            "// tokio::spawn(task)",
            "#[cfg(test)]\nmod tests {\n    tokio::spawn(task);\n}",
        ] {
            assert_eq!(violations(text), Vec::<String>::new(), "{text}");
        }
    }

    #[test]
    fn only_the_code_of_the_daemon_is_checked() {
        assert!(
            applies_to("src/daemon/serve.rs") && applies_to("actors/network/dns/src/driver.rs")
        );
        for path in [
            "src/cli/connect/client.rs",
            "actors/network/dns/tests/dns.rs",
            "actors/node/content/src/tests.rs",
        ] {
            assert!(!applies_to(path), "{path}");
        }
    }
}
