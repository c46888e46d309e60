//! The deployment `work`, with a job, two schedules and a disabled service, and commands for its
//! runs.

use crate::world::World;
use jaco_fixtures::{self as fixtures, START, service};
use jaco_model::command::{Command, InstanceReport, RunChange, RunStep, Step};
use jaco_model::entity::{InstanceState, RevisionRecord, Run, RunState, ScheduleKey, Slot};
use jaco_model::spec::{JobSpec, RestartCondition, Schedule, ServiceMode};
use jaco_model::{ErrorCode, Fault, InstanceId, WallMs, level};

impl World {
    /// Runs the words after `jobs` in a golden file.
    pub(crate) fn run_job_command(&mut self, words: &[&str]) {
        let now = WallMs(START + 1_000 * (self.state.applied_index + 1));
        let step = |change| fixtures::schedule(vec![Step::Run { change }]);
        let command = match *words {
            ["deploy"] => return self.deploy_work(),
            ["skip", name] => {
                let mut record = RevisionRecord::clone(self.state.current(&"work".into()).unwrap());
                record.skipped_jobs.insert(name.into());
                self.state.revisions.insert(("work".into(), record.number), record.into());
                return;
            }
            ["unknown", id, cause] => {
                let code =
                    if cause == "engine" { ErrorCode::DockerError } else { ErrorCode::NodeLost };
                let fault = Some(Fault::new(code, "its result is not known"));
                let run =
                    Run { state: RunState::Unknown, fault, ..Run::clone(&self.state.runs[id]) };
                self.state.runs.insert(run.id.clone(), run.into());
                return;
            }
            ["pause", name] => {
                let change = RunChange::Pause { schedules: vec![key(name)], paused: true };
                Command::ChangeRuns { change: Box::new(change) }
            }
            [kind @ ("due" | "overdue"), name] => {
                let time = WallMs(now.0 - 1);
                let start_by = if kind == "due" { WallMs(now.0 + 3_600_000) } else { time };
                step(RunStep::Record { schedule: key(name), time, start_by })
            }
            ["place", run, node] => {
                step(RunStep::Place { run: run.into(), node: node.into(), slot: Slot::Index(0) })
            }
            ["start", instance] => self.reported(instance, None, now),
            ["exit", instance, code] => self.reported(instance, code.parse().ok(), now),
            _ => panic!("unknown command: jobs {words:?}"),
        };
        self.send(command);
    }

    fn deploy_work(&mut self) {
        self.state.cluster.as_mut().map(std::sync::Arc::make_mut).unwrap().feature_level =
            level::FLOOR;
        let [mut app, mut backup, mut migrate, tool] =
            ["app", "backup", "migrate", "tool"].map(|name| service(name, &["_default"]));
        app.schedules.push(nightly("tidy", Some(vec!["tidy".to_owned()])));
        backup.schedules.push(nightly("", None));
        backup.mode = ServiceMode::Replicated { replicas: 0 };
        for job in [&mut backup, &mut migrate] {
            (job.job, job.restart.condition) = (Some(JobSpec::default()), RestartCondition::None);
        }
        let mut spec = fixtures::deployment("work", &[app, backup, migrate]);
        spec.disabled.insert(tool.name.clone(), tool);
        let mut request = fixtures::apply_request(spec);
        request.images = fixtures::pins(&request.spec, |_| "1");
        self.send(Command::Apply(Box::new(request)));
        self.place("work-app-0", "n1");
        self.run("report work-app-0 running");
        self.place("work-migrate-0", "n1");
    }

    fn reported(&self, instance: &str, exit_code: Option<i64>, at: WallMs) -> Command {
        let instance = &self.state.instances[&instance.parse::<InstanceId>().unwrap()];
        let state = match exit_code {
            None => InstanceState::Running,
            Some(0) => InstanceState::Completed,
            Some(_) => InstanceState::Failed,
        };
        let fault = Fault::new(ErrorCode::ContainerExited, "as its node says");
        let report = InstanceReport {
            exit_code,
            fault: (state == InstanceState::Failed).then_some(fault),
            container_id: Some("4f".repeat(32)),
            ..fixtures::instance_report(instance.id.clone(), state, at)
        };
        Command::Report { node: instance.node.clone(), instances: vec![report], volumes: vec![] }
    }
}

fn key(text: &str) -> ScheduleKey {
    let (service, name) = text.split_once('/').unwrap_or((text, ""));
    ScheduleKey { deployment: "work".into(), service: service.into(), name: name.to_owned() }
}

fn nightly(name: &str, command: Option<Vec<String>>) -> Schedule {
    Schedule {
        name: name.to_owned(),
        expression: "0 3 * * *".to_owned(),
        command,
        ..jaco_fixtures::every_minute()
    }
}
