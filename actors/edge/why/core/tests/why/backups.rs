//! Golden-file commands for the backups, restores and moves of the deployment `vault`.

use crate::world::World;
use jaco_fixtures as fixtures;
use jaco_model::command::{
    ApplyDeployment, Command, DataChange, DataReport, DataStep, Maintenance, MoveReport, NewMove,
    NewRestore, Step, VolumeReport,
};
use jaco_model::entity::{
    Backup, BackupTarget, Contents, Coverage, DataPhase, FrequentBackups, GroupKey, InstanceState,
    LastingFault, MoveEstimate, MoveOptions, NodeStatus, Part, PartKind, Slot, Tombstone,
};
use jaco_model::spec::{BackupSpec, Mount, MountKind, Retention, VolumeSpec};
use jaco_model::{ContentId, ErrorCode, Fault, InstanceId, Millis};

const TARGET: &str = "offsite";

impl World {
    pub(crate) fn run_data_command(&mut self, words: &[&str]) {
        match *words {
            ["target"] => {
                let target = target(self.state.lineage().epoch);
                self.change_data(DataChange::StoreTarget(target));
            }
            ["apply"] => self.send(Command::Apply(Box::new(vault(true)))),
            ["apply", "without", "backup"] => self.send(Command::Apply(Box::new(vault(false)))),
            ["apply", "with", "every"] => {
                let mut request = vault(true);
                let backups = request.spec.services.values_mut().flat_map(|db| &mut db.backup);
                backups.for_each(|backup| backup.every = Some(Millis::secs(60)));
                self.send(Command::Apply(Box::new(request)));
            }
            ["frequent", "fail", "for", minutes] => self.fail_frequently(minutes.parse().unwrap()),
            ["frequent", "stores"] => self.store_frequently(),
            ["apply", "restoring"] => {
                let restores = vec![self.restore()];
                self.send(Command::Apply(Box::new(ApplyDeployment { restores, ..vault(true) })));
                self.add("vault-db-0");
            }
            ["start"] => {
                self.place("vault-db-0", "n2");
                self.report("vault-db-0", InstanceState::Running, None);
            }
            ["retire"] => {
                let instance = "vault-db-0.g1".parse().unwrap();
                self.send(fixtures::schedule(vec![Step::Retire { instance }]));
            }
            ["volume"] => self.report_volume(),
            ["stranded"] => self.strand(),
            ["removed"] => self.remove_node(),
            ["backup"] => self.change_data(DataChange::BackUp { group: group() }),
            ["restore"] => self.change_data(DataChange::Restore(self.restore())),
            ["cancel"] => self.change_data(DataChange::Cancel { group: group() }),
            ["acknowledge"] => self.change_data(DataChange::Acknowledge { group: group() }),
            ["move", node] => {
                let options = MoveOptions::default();
                let new = NewMove { group: group(), node: node.into(), options };
                self.change_data(DataChange::Move(new));
            }
            ["moving", ref step @ ..] => self.advance_move(step),
            _ => self.advance(words),
        }
    }

    fn fail_frequently(&mut self, minutes: u64) {
        let since = self.state.cluster_time();
        let progress = FrequentBackups {
            attempted_at: since.after(Millis::secs(60 * minutes)),
            stretch: None,
            coverage: None,
            failure: Some(LastingFault { since, fault: fault("target_unavailable") }),
            maintained_at: None,
            pruned_at: since,
            maintenance_fault: None,
        };
        self.report_frequent(progress);
    }

    fn store_frequently(&mut self) {
        let now = self.state.cluster_time().after(Millis::secs(1));
        let newest = Backup { time: now, ..self.backup(1_000) };
        self.report_frequent(FrequentBackups {
            attempted_at: now,
            stretch: None,
            coverage: Some(Coverage { oldest: now, newest, until: now, full_backup_cause: None }),
            failure: None,
            maintained_at: None,
            pruned_at: now,
            maintenance_fault: None,
        });
    }

    fn report_frequent(&mut self, progress: FrequentBackups) {
        let report =
            DataReport::FrequentBackup { group: group(), target: TARGET.to_owned(), progress };
        self.send(Command::ReportData { node: "n2".into(), report: Box::new(report) });
    }

    fn report_volume(&mut self) {
        let volume = VolumeReport {
            name: "jaco_vault_data".to_owned(),
            deployment: "vault".into(),
            key: "data".to_owned(),
            driver: "local".to_owned(),
            present: true,
        };
        self.send(Command::Report { node: "n2".into(), instances: vec![], volumes: vec![volume] });
    }

    /// Takes `n2` down, with the scheduler's reason for not replacing the replica.
    fn strand(&mut self) {
        let now = self.state.cluster_time();
        self.change("n2", |node| {
            node.status = NodeStatus::Down;
            node.liveness_since = Some(now);
        });
        self.explain("its data is on n2, which is down");
    }

    /// Drops `n2` and the replica's instance, and leaves the record of the volume.
    fn remove_node(&mut self) {
        let node = self.state.nodes.remove("n2").unwrap();
        self.state.instances.remove(&"vault-db-0.g1".parse::<InstanceId>().unwrap());
        let tombstone = Tombstone {
            raft_id: node.raft_id,
            node: node.id.clone(),
            name: node.name.clone(),
            removed_at: self.state.cluster_time(),
            rejoined: false,
            restored: false,
            directories: Vec::new(),
            mesh_address: None,
        };
        self.state.tombstones.insert(node.raft_id, tombstone.into());
        self.explain("jaco_vault_data was on a removed node");
    }

    fn explain(&mut self, reason: &str) {
        let waiting = Some(Fault::new(ErrorCode::VolumeWaiting, reason));
        let step = Step::Explain { replica: "vault-db-0".into(), waiting };
        self.send(fixtures::schedule(vec![step]));
    }

    /// Advances the open operation.
    fn advance(&mut self, words: &[&str]) {
        let operation = self.state.open_operation(&group()).unwrap().id;
        let report = match *words {
            ["fails", code] => DataReport::Failed { operation, fault: fault(code) },
            ["filling"] => DataReport::Phase { operation, phase: DataPhase::Filling },
            ["filled"] => DataReport::Filled { operation, anonymous: Vec::new() },
            ["switch"] => {
                return self.take_step(DataStep::Switch { operation });
            }
            ["stores", size, ref rest @ ..] => {
                let mut maintenance = Maintenance { is_checked: true, ..Maintenance::default() };
                match *rest {
                    ["after", size] => maintenance.shrank_from = size.parse().ok(),
                    ["but", code] => maintenance.fault = Some(fault(code)),
                    _ => {}
                }
                let backup = self.backup(size.parse().unwrap());
                DataReport::BackedUp { operation, backup, maintenance }
            }
            _ => panic!("unknown command: data {words:?}"),
        };
        self.send(Command::ReportData { node: "n2".into(), report: Box::new(report) });
    }

    /// Advances the open move, as its new node or the scheduler does.
    fn advance_move(&mut self, words: &[&str]) {
        let open = self.state.open_operation(&group()).unwrap();
        let operation = open.id;
        let node = open.node.clone();
        let step = |step| DataReport::Move { operation, step };
        let report = match *words {
            ["listed"] => step(MoveReport::Listed { parts: Vec::new() }),
            ["close", seconds] => {
                let downtime = Millis::secs(seconds.parse().unwrap());
                let estimate = MoveEstimate { size: 1_300_000_000, downtime };
                step(MoveReport::Close { estimate, anonymous: Vec::new() })
            }
            ["stop"] => return self.take_step(DataStep::Stop { operation }),
            ["finish"] => return self.take_step(DataStep::Finish { operation }),
            ["finished"] => step(MoveReport::Finished),
            ["fails", code] => DataReport::Failed { operation, fault: fault(code) },
            _ => panic!("unknown command: data moving {words:?}"),
        };
        self.send(Command::ReportData { node, report: Box::new(report) });
    }

    pub(crate) fn take_step(&mut self, change: DataStep) {
        self.send(fixtures::schedule(vec![Step::Data { change }]));
    }

    pub(crate) fn change_data(&mut self, change: DataChange) {
        self.send(Command::ChangeData { change: Box::new(change) });
    }

    fn restore(&self) -> NewRestore {
        let (target, backup) = (TARGET.to_owned(), self.backup(1_000));
        NewRestore {
            group: group(),
            member: None,
            target,
            from: group(),
            backup,
            node: "n2".into(),
            options: Default::default(),
            replay: None,
        }
    }

    fn backup(&self, size: u64) -> Backup {
        let kind = PartKind::Volume("data".to_owned());
        let parts =
            vec![Part { kind, service: "db".into(), target: "/data".to_owned(), replica: 0 }];
        Backup {
            id: "ab".repeat(32),
            time: self.state.cluster_time(),
            size,
            added: size,
            paused: None,
            is_verified: true,
            contents: Contents { parts, ..Contents::default() },
        }
    }
}

pub(crate) fn fault(code: &str) -> Fault {
    let code = ErrorCode::ALL.iter().find(|known| known.as_str() == code);
    Fault::new(*code.unwrap(), "as its node says")
}

pub(crate) fn group() -> GroupKey {
    GroupKey { deployment: "vault".into(), service: "db".into(), slot: Slot::Index(0) }
}

fn target(epoch: u64) -> BackupTarget {
    BackupTarget {
        name: TARGET.to_owned(),
        url: "s3://backups".to_owned(),
        secret: ContentId::new("cd".repeat(32)),
        host_key: None,
        prune: true,
        owned_in: Some(epoch),
        repositories: Default::default(),
        created_at: Default::default(),
    }
}

pub(crate) fn vault(has_backup: bool) -> ApplyDeployment {
    let mut db = fixtures::service("db", &["_default"]);
    let kind = MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath: None };
    db.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false });
    db.backup = has_backup.then(|| {
        Box::new(BackupSpec {
            to: TARGET.to_owned(),
            schedule: "@hourly".to_owned(),
            timezone: "UTC".to_owned(),
            keep: Retention::default(),
            dump: None,
            files: true,
            before: None,
            after: None,
            exclude: Vec::new(),
            timeout: Millis::secs(6 * 3_600),
            every: None,
        })
    });
    let mut spec = fixtures::deployment("vault", &[db]);
    let (name, driver) = ("jaco_vault_data".to_owned(), "local".to_owned());
    spec.volumes.insert("data".to_owned(), VolumeSpec { name, driver, ..VolumeSpec::default() });
    let mut request = fixtures::apply_request(spec);
    request.images = fixtures::pins(&request.spec, |_| "1");
    request
}
