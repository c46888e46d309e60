//! Golden-file commands that cause problems, and the output of `problems`.

use crate::ingress::{DAY, TODAY};
use crate::world::World;
use jaco_fixtures::{self as fixtures, START};
use jaco_model::command::{Command, InstanceReport, Rollback};
use jaco_model::entity::{
    BackupSchedule, Drain, Instance, InstanceState, RevisionRecord, RevisionStatus, RoutePorts,
};
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit};
use jaco_model::spec::{SecretText, TlsMode};
use jaco_model::view::Problem;
use jaco_model::{ErrorCode, Fault, WallMs, level};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

const MEMORY_KILL: Exit =
    Exit { code: 137, memory_kill: Some(MemoryKill::Fatal(MemoryLimit::Bytes(64 << 20))) };

impl World {
    /// Lists the problems at the time of the last command, and the fate of those in `open` that
    /// are gone.
    pub(crate) fn problems(&mut self, open: &mut Vec<Problem>) -> String {
        self.ingress.now = self.state.cluster_time();
        let found = jaco_why::problems(&Arc::new(self.state.clone()), self.ingress.now);
        let mut text = String::new();
        for Problem { kind, subject, summary, hint, command, .. } in &found {
            let hint = hint.as_deref().unwrap();
            writeln!(text, "{kind:?} {subject}: {summary}\n  {hint}\n  $ {command}").unwrap();
        }
        open.retain(|old| {
            !found
                .iter()
                .any(|problem| (problem.kind, &problem.subject) == (old.kind, &old.subject))
        });
        open.retain(|old| {
            let ending = jaco_why::ending(&self.state, old);
            let words = ending.clone().unwrap_or_else(|| format!("{} is not over", old.subject));
            writeln!(text, "was {:?}: {words}", old.kind).unwrap();
            ending.is_none()
        });
        open.extend(found);
        if text.is_empty() { "none\n".to_owned() } else { text }
    }

    /// Returns false if `words` is no command of this file.
    pub(crate) fn run_problem_command(&mut self, words: &[&str]) -> bool {
        let now = self.state.cluster_time();
        match *words {
            ["later", seconds] => self.set_time(now.0 + 1_000 * seconds.parse::<u64>().unwrap()),
            ["newest", "level"] => {
                Arc::make_mut(self.state.cluster.as_mut().unwrap()).feature_level = level::NEWEST;
            }
            ["today"] => self.set_time(TODAY),
            ["crash", replica] => self.crash(replica, Exit::with_code(1)),
            ["crash", replica, "memory"] => self.crash(replica, MEMORY_KILL),
            ["exit", replica, "memory"] => self.exit(replica, MEMORY_KILL),
            ["exit", replica, code] => self.exit(replica, Exit::with_code(code.parse().unwrap())),
            ["child", replica, "killed"] => self.kill_child(replica),
            ["loopback", replica] => self.listen_on_loopback(replica),
            ["drain", node] => self.change(node, |node| node.drain = Some(Drain::Move)),
            ["delete", name] => {
                self.send(Command::Delete { deployment: name.into(), volumes: false, purge: false })
            }
            ["scale", name, service, count] => {
                let services = [(service.into(), count.parse().unwrap())].into();
                self.send(Command::Scale { deployment: name.into(), services });
            }
            // The age of the last success in hours, or `failed`.
            ["backups", node, age] => {
                let succeeded_at =
                    age.parse().ok().map(|hours: u64| WallMs(now.0 - hours * 3_600_000));
                let failure = (age == "failed").then(|| "no space left".to_owned());
                let hour = succeeded_at.map_or(0, |time| time.0 % DAY / 3_600_000);
                let cron = format!("0 {hour} * * *");
                let schedule = BackupSchedule { cron, succeeded_at, failure };
                self.change(node, |node| node.backups = Some(schedule));
            }
            ["rollout", name, "fails"] => self.fail_rollout(name),
            ["rollout", name, "pauses"] => self.change_revision(name, |record| {
                record.status = RevisionStatus::Failed;
                record.failure = Some(Fault::new(ErrorCode::Unhealthy, "its healthcheck fails"));
            }),
            ["rollout", name, "changes"] => self.apply_again(name, "3"),
            ["rollout", name, "again"] => self.apply_again(name, "1"),
            ["custom", domain, "from", begin, "to", end] => self.custom(domain, [begin, end]),
            ["automatic", domain] => self.change_revision("shop", |record| {
                let routes = Arc::make_mut(&mut record.spec).routes.iter_mut();
                routes
                    .filter(|route| route.domain == domain)
                    .for_each(|route| route.tls = TlsMode::Auto);
            }),
            _ => return false,
        }
        true
    }

    fn set_time(&mut self, time: u64) {
        Arc::make_mut(self.state.cluster.as_mut().unwrap()).cluster_time = WallMs(time);
    }

    fn crash(&mut self, replica: &str, exit: Exit) {
        let instance = self.state.instances_of(&replica.into()).next().unwrap().clone();
        let exit = exit.fault(ErrorCode::ContainerExited, "process");
        for (state, fault) in [(InstanceState::Pending, Some(exit)), (InstanceState::Running, None)]
        {
            let at = WallMs(START + 1_000 * self.state.applied_index);
            let report = InstanceReport {
                fault,
                restarts: instance.status.restarts + 1,
                container_id: instance.status.container_id.clone(),
                addresses: instance.status.addresses.clone(),
                ..fixtures::instance_report(instance.id.clone(), state, at)
            };
            let node = instance.node.clone();
            self.send(Command::Report { node, instances: vec![report], volumes: Vec::new() });
        }
    }

    fn exit(&mut self, replica: &str, exit: Exit) {
        let fault = exit.fault(ErrorCode::ContainerExited, "process");
        self.report(replica, InstanceState::Pending, Some(fault));
    }

    fn kill_child(&mut self, replica: &str) {
        let mut instance =
            Instance::clone(self.state.instances_of(&replica.into()).next().unwrap());
        self.ingress.now = self.state.cluster_time();
        instance.status.memory_killed_at = Some(self.ingress.now);
        self.state.instances.insert(instance.id.clone(), Arc::new(instance));
    }

    fn listen_on_loopback(&mut self, replica: &str) {
        self.change_revision("shop", |record| {
            Arc::make_mut(&mut record.spec).routes = fixtures::routes_to_ports("web", &[80]).into();
        });
        let mut instance =
            Instance::clone(self.state.instances_of(&replica.into()).next().unwrap());
        let listeners = Some(vec!["127.0.0.1:80".parse().unwrap()]);
        let found = RoutePorts { closed: [80].into(), listeners, ..RoutePorts::default() };
        instance.status.route_ports = Some(Box::new(found));
        self.state.instances.insert(instance.id.clone(), Arc::new(instance));
    }

    fn apply_again(&mut self, name: &str, image: &'static str) {
        let spec = self.state.current(&name.into()).unwrap().spec.as_ref().clone();
        let mut request = fixtures::apply_request(spec);
        request.images = fixtures::pins(&request.spec, |_| image);
        self.send(Command::Apply(Box::new(request)));
    }

    fn fail_rollout(&mut self, name: &str) {
        self.apply_again(name, "2");
        let cause = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails: password=secret");
        self.change_revision(name, |record| record.failure = Some(cause.clone()));
        self.send(Command::Rollback(Rollback {
            cause: Some(cause),
            ..fixtures::rollback_request(name)
        }));
    }

    fn change_revision(&mut self, name: &str, change: impl FnOnce(&mut RevisionRecord)) {
        let mut record = RevisionRecord::clone(self.state.current(&name.into()).unwrap());
        change(&mut record);
        self.state.revisions.insert((name.into(), record.number), Arc::new(record));
    }

    /// Gives `shop` a route with a certificate that is valid between two days, counted from today.
    fn custom(&mut self, domain: &str, days: [&str; 2]) {
        let mut params = rcgen::CertificateParams::new([domain.to_owned()]).unwrap();
        [params.not_before, params.not_after] = days.map(|day| {
            let time = TODAY.wrapping_add_signed(day.parse::<i64>().unwrap() * DAY.cast_signed());
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(time)
        });
        let key = rcgen::KeyPair::generate().unwrap();
        let bundle = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
        self.change_revision("shop", |record| {
            let spec = Arc::make_mut(&mut record.spec);
            spec.secrets.insert(domain.to_owned(), SecretText::new(bundle));
            spec.routes.retain(|route| route.domain != domain);
            spec.routes.push(fixtures::route(domain, "", TlsMode::Own(domain.to_owned())));
        });
    }
}
