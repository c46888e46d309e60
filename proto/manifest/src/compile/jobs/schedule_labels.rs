//! Warns about the labels of swarm-cronjob and Ofelia, whose jobs would otherwise silently never
//! run.

use crate::compile::decode::context::Context;
use crate::compile::deploy::service::Draft;

/// Warns about each job that the labels define, with the keys that replace it.
pub(crate) fn warn(cx: &mut Context, draft: &Draft) {
    let own = &draft.container.labels;
    let of_service = &draft.deploy.labels;
    for (key, schedule) in own.iter().chain(of_service) {
        let Some(job) = key.strip_suffix(".schedule") else { continue };
        let setting = |name: &str| {
            let key = format!("{job}.{name}");
            of_service.get(&key).or(own.get(&key))
        };
        let entry = |name: &str, place: &str| {
            let command = setting("command").map_or("<command>", String::as_str);
            let user = setting("user").map(|user| format!(", user: {user:?}")).unwrap_or_default();
            format!(
                "x-jaco: {{cron: [{{name: {name}, schedule: {schedule:?}, command: {command:?}\
                 {user}, in: {place}}}]}}"
            )
        };
        let as_job = format!("x-jaco: {{schedule: {schedule:?}}}");
        let keys = match job.splitn(3, '.').collect::<Vec<_>>().as_slice() {
            ["swarm", "cronjob"] if setting("enable").is_none_or(|enable| enable != "false") => {
                as_job
            }
            ["ofelia", "job-exec", name] => entry(name, "replica"),
            ["ofelia", _, _] => format!("the job as a service with {as_job}"),
            _ => continue,
        };
        cx.warn(&draft.location, format!("the labels {job}.* schedule nothing; write {keys}"));
    }
}
