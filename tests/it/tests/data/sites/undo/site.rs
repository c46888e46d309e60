//! A site's checkout, the commands that its owner types there, and the uploads of a visitor of its route.

use std::fs;
use std::mem;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{DEPLOYMENT, DIRECTORY, Keys, Project, container_of};
use jaco_it::{Cluster, Node, Run};
use jaco_lab::applications::{Application, BadRelease, User, check_data};

const DOMAIN: &str = "site.test";

/// A lab has no registry that could resolve the tags, so each apply gets these.
const WITHOUT_REGISTRY: [&str; 2] = ["--resolve-image", "never"];

/// The number of uploads in each step of a case.
const UPLOADS_PER_STEP: u64 = 3;

/// The nodes on which a site's data starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// JACO chooses, and must take one node.
    Unconstrained,
    /// The first apply has a second file, which gives the uploads and the database a node each.
    Apart,
}

/// The deployment `site`, whose checkout is on the first node.
pub(super) struct Site<'a> {
    cluster: &'a Cluster,
    application: Application,
    placement: Placement,
    /// Has the good release.
    project: Project,
    user: User,
    /// The uploads that the good release must have whole. It must have no others.
    lasting_uploads: Vec<u64>,
    next_upload: u64,
    /// The owner's commands with their output.
    transcript: String,
}

impl<'a> Site<'a> {
    /// Gives the hosts the images. The visitor reaches the site through the last node.
    pub(super) fn prepare(
        cluster: &'a Cluster,
        application: Application,
        placement: Placement,
    ) -> Result<Site<'a>> {
        application.import(cluster.lab())?;
        let project = Project {
            compose: with_route(application)?,
            members: application.services(),
            keys: Keys::Project,
            has_wal: application.has_postgres(),
        };
        let address = cluster.nodes().last().context("no node")?.host().address();
        let user = User::new(application, cluster.lab().add_outsider()?, address.into());
        Ok(Site {
            cluster,
            application,
            placement,
            project,
            user: user.with_domain(DOMAIN),
            lasting_uploads: Vec::new(),
            next_upload: 1,
            transcript: String::new(),
        })
    }

    /// Erases what a failed case has left, and deploys and installs the good release.
    pub(super) fn open_anew(&mut self) -> Result<()> {
        // This fails if there is nothing to erase. Any remains fail the check below.
        self.cluster.node(0).jaco(&["--yes", "delete", DEPLOYMENT, "--purge"])?;
        self.lasting_uploads.clear();
        if self.placement == Placement::Apart {
            self.project.apply_apart(self.cluster)?;
        }
        self.project.apply_plain(self.cluster)?;
        self.user.await_answer()?;
        let (node, container) = container_of(self.cluster, self.project.members[0])?;
        self.user.install(self.cluster.node(node).host(), &container)?;
        self.check_placement()?;
        self.check_lasting_uploads()
    }

    /// Builds a release on the first node, names it in the compose file, and applies that.
    pub(super) fn apply_release(&mut self, release: BadRelease) -> Result<Run> {
        let host = self.cluster.node(0).host();
        let compose = release.build(self.application, host, &self.project.compose)?;
        fs::write(host.path(format!("{DIRECTORY}/compose.yaml")), compose)?;
        self.jaco(&["apply"])
    }

    /// Runs a command that JACO has printed, and agrees to its question. It must succeed.
    pub(super) fn run_printed(&mut self, command: &str) -> Result<Run> {
        let mut args = vec!["--yes"];
        args.extend(command.split_whitespace().skip(1));
        self.jaco(&args)?.exits(0)
    }

    /// Runs `jaco` in the checkout, without checking the exit code.
    pub(super) fn jaco(&mut self, args: &[&str]) -> Result<Run> {
        let mut command = self.cluster.node(0).caller().command_in(DIRECTORY, args);
        if args.contains(&"apply") {
            command.args(WITHOUT_REGISTRY);
        }
        let run = Run::of(&mut command)?;
        self.transcript += &shown(args, &run);
        Ok(run)
    }

    /// Uploads some pictures, and returns their numbers.
    pub(super) fn add_uploads(&mut self) -> Result<Vec<u64>> {
        self.user.await_answer()?;
        let numbers = Vec::from_iter(self.next_upload..self.next_upload + UPLOADS_PER_STEP);
        self.next_upload += UPLOADS_PER_STEP;
        numbers.iter().try_for_each(|number| self.user.write_once(*number))?;
        Ok(numbers)
    }

    pub(super) fn add_lasting_uploads(&mut self) -> Result<()> {
        let numbers = self.add_uploads()?;
        self.lasting_uploads.extend(numbers);
        Ok(())
    }

    pub(super) fn lasting_uploads(&self) -> &[u64] {
        &self.lasting_uploads
    }

    pub(super) fn check_lasting_uploads(&self) -> Result<()> {
        self.check_uploads(&self.lasting_uploads, &[], "")
    }

    /// Fails unless the site has exactly these uploads, and each damaged one has the `symptom`.
    pub(super) fn check_uploads(
        &self,
        whole: &[u64],
        damaged: &[u64],
        symptom: &str,
    ) -> Result<()> {
        self.user.await_answer()?;
        self.user.rows()?.check_exactly(whole, damaged, symptom)
    }

    /// Checks that no container is left, and that no volume has its name any more.
    pub(super) fn check_gone(&self) -> Result<()> {
        let containers = self.cluster.containers(DEPLOYMENT)?;
        ensure!(containers.is_empty(), "containers are left: {containers:?}");
        for node in self.cluster.nodes() {
            let volumes = node.host().docker_output(&["volume", "ls", "--quiet"])?;
            let is_left = volumes.lines().any(|name| name == format!("{DEPLOYMENT}_db"));
            ensure!(!is_left, "{} still has the database's volume:\n{volumes}", node.name());
        }
        Ok(())
    }

    /// Applies the good release again, as its owner would, and checks the site and its database.
    pub(super) fn check_good_state(&self) -> Result<()> {
        self.project.apply_plain(self.cluster)?;
        self.check_lasting_uploads()?;
        self.check_placement()?;
        let (node, container) = container_of(self.cluster, "db")?;
        check_data(self.cluster.node(node).host(), &container)
    }

    fn check_placement(&self) -> Result<()> {
        let (uploads, _) = container_of(self.cluster, self.project.members[0])?;
        let (database, _) = container_of(self.cluster, "db")?;
        ensure!(
            (uploads != database) == (self.placement == Placement::Apart),
            "the uploads are on the node {uploads}, and the database is on {database}"
        );
        Ok(())
    }

    pub(super) fn take_transcript(&mut self) -> String {
        mem::take(&mut self.transcript)
    }

    /// Returns what JACO says about the site, and the ends of the daemons' logs.
    pub(super) fn describe(&self) -> String {
        let groups = format!("{DEPLOYMENT}/");
        let commands: [&[&str]; 6] = [
            &["why", DEPLOYMENT],
            &["status"],
            &["history", DEPLOYMENT],
            &["volume", "ls"],
            &["volume", "backups", &groups],
            &["logs", DEPLOYMENT, "--tail", "15"],
        ];
        let show = |args: &[&str]| match self.cluster.node(0).jaco(args) {
            Ok(run) => shown(args, &run),
            Err(error) => format!("{error:#}\n"),
        };
        let logs = self.cluster.nodes().iter().map(Node::log_tail);
        commands.into_iter().map(show).chain(logs).collect()
    }
}

/// Returns the usual compose file, with a route to its first service.
fn with_route(application: Application) -> Result<String> {
    let port = if application == Application::Django { 8000 } else { 80 };
    let service = format!("services:\n  {}:\n", application.services()[0]);
    let route = format!("{{domain: {DOMAIN}, port: {port}, tls: \"off\"}}");
    let routed = format!("{service}    x-jaco:\n      routes: [{route}]\n");
    Ok(application.compose()?.replace(&service, &routed))
}

fn shown(args: &[&str], run: &Run) -> String {
    format!("$ jaco {}\n{}{}", args.join(" "), run.stderr, run.stdout)
}
