//! Keeps a run from becoming a second server on the data of its service.
//!
//! A run *serves* if it has the command of its service or starts a known database server, and has a
//! writable volume or host path. The state machine places one only while nothing else of the
//! service serves, and a replica that comes later waits on its node. So the two never wait for each
//! other.

use super::DataUser;
use crate::apply::replay;
use crate::{State, host_of};
use jaco_model::database::Database;
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{ContainerSpec, DeploymentSpec, RunOptions, ServiceSpec};
use jaco_model::{ErrorCode, Fault, level, name};
use jaco_postgres::container as postgres;

/// Programs that serve a data directory.
const SERVERS: [&str; 8] = [
    "etcd",
    "mariadbd",
    "mongod",
    "mysqld",
    "mysqld_safe",
    "postgres",
    "redis-server",
    "valkey-server",
];

/// The known databases below [`level::KNOWN_SERVERS`], whose log entries must be decided as before.
const EARLIER_IMAGES: [&str; 7] =
    ["mariadb", "mongo", "mysql", "postgis", "postgres", "redis", "valkey"];

impl State {
    /// Fails if a run of `service` with `options` would serve beside a replica or another run. The
    /// runs of a service's own schedule (`is_scheduled`) follow its `concurrency` among themselves.
    pub fn check_second_server(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        options: &RunOptions,
        is_scheduled: bool,
    ) -> Result<(), Fault> {
        let run = service.for_run(options);
        if !self.serves_data(DataUser { spec, service: &run, slot: &Slot::Index(0) }) {
            return Ok(());
        }
        let is_peer = |instance: &Instance| {
            is_scheduled && self.run_of(instance).is_some_and(|run| run.schedule_name() == Some(""))
        };
        let Some(other) = self.servers(spec, service).find(|server| !is_peer(server)) else {
            return Ok(());
        };
        let target = format!("{}/{}", spec.name, service.name);
        let hint = format!(
            "enter the running container with `jaco exec {target}`, or run a client or another \
             command that starts no server"
        );
        Err(self.served_by(other, "a second one could corrupt the data").with("hint", hint))
    }

    /// Returns the replicas and runs of a service that serve, or are about to.
    pub fn servers<'a>(
        &'a self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
    ) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let key = (spec.name.clone(), service.name.clone());
        let runs = self.runs_of(&key).filter(|run| !run.state.has_ended());
        let runs = runs.filter_map(|run| self.instances.get(run.instance.as_ref()?));
        let all = self.instances_of_service(&key).chain(runs).map(AsRef::as_ref);
        all.filter(|instance: &&Instance| {
            let has_ended = instance.status.state.has_ended()
                && instance.status.in_place_done >= instance.in_place;
            !has_ended && DataUser::of(self, instance).is_some_and(|user| self.serves_data(user))
        })
    }

    pub fn served_by(&self, other: &Instance, consequence: &str) -> Fault {
        let mounts = DataUser::of(self, other).map(|user| user.mounts()).unwrap_or_default();
        let mount = mounts.into_iter().next().unwrap_or_default();
        let kind = if mount.is_volume() { "volume" } else { "path" };
        let host = host_of(self, &other.node);
        let by = &other.id;
        let source = &mount.source;
        let message = format!(
            "{by} on {host} runs the command of {} and writes to {kind} {source}; {consequence}",
            other.service
        );
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", kind).with_name(source);
        fault.with_user(by).with_host(host)
    }

    fn serves_data(&self, user: DataUser<'_>) -> bool {
        let has_its_command = |declared: &ServiceSpec| {
            let (ours, theirs) = (&user.service.container, &declared.container);
            (&ours.command, &ours.entrypoint) == (&theirs.command, &theirs.entrypoint)
        };
        let declared = user.spec.runnable(user.service.name.as_str());
        (declared.is_some_and(has_its_command)
            || starts_database(&user.service.container, self.feature_level()))
            && !user.mounts().is_empty()
    }
}

/// The locks of most databases rely on process ids, which do not cross containers.
fn starts_database(container: &ContainerSpec, feature_level: u32) -> bool {
    let is_among = |names: &[&str], path: &str| {
        path.rsplit('/').next().is_some_and(|last| names.contains(&last))
    };
    match container.entrypoint.iter().chain(&container.command).flatten().next() {
        // The image of a database passes leading options on to its server.
        Some(word) if word.starts_with('-') => {
            if feature_level >= level::KNOWN_SERVERS {
                return Database::of_image(&container.image).is_some();
            }
            let repository = name::repository(&container.image);
            is_among(&EARLIER_IMAGES, repository)
                || (feature_level >= replay::POSTGRES_IMAGES && postgres::is_image(repository))
        }
        Some(program) => is_among(&SERVERS, program),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_known_by_its_program_or_by_options_for_its_image() {
        for (image, command, is_server) in [
            ("db", "postgres -h *", true),
            ("db", "/usr/sbin/mysqld", true),
            ("docker.io/library/postgres:17", "-c fsync=off", true),
            ("postgres:17", "psql -U postgres", false),
            ("certbot", "--help", false),
        ] {
            let command = Some(command.split(' ').map(str::to_owned).collect());
            let container = ContainerSpec { image: image.into(), command, ..Default::default() };
            assert_eq!(starts_database(&container, level::NEWEST), is_server, "{container:?}");
        }
    }

    #[test]
    fn further_images_count_from_their_level() {
        for (image, since) in
            [("pgvector/pgvector:pg17", replay::POSTGRES_IMAGES), ("percona", level::KNOWN_SERVERS)]
        {
            let command = Some(vec!["--option".to_owned()]);
            let container = ContainerSpec { image: image.into(), command, ..Default::default() };
            assert!(starts_database(&container, since), "{image}");
            assert!(!starts_database(&container, since - 1), "{image}");
        }
    }
}
