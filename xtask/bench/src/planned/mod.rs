//! `cargo xtask bench planned`: the failed requests and the longest wait of a real site's visitors in
//! each planned operation, beside the last release, Docker Compose and Docker Swarm.

mod peer;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::data::sites::planned::{ClusterSite, Operation, Outcome};
use jaco_it::with_cluster_of;
use jaco_lab::applications::Application;
use jaco_lab::{Release, ensure_tools};

use self::peer::Peer;
use crate::compare::beside_peers;
use crate::{DistBuild, Figure, Goal, PartSpec, Reporter, given_or_release, parse_part};

const MEGABYTES: u64 = 200;

/// The operations in which no request may wait longer than [`WAIT_MAX_S`], apart from the own start.
const SHORT_OPERATIONS: [Operation; 4] =
    [Operation::Update, Operation::Move, Operation::Switchover, Operation::Restore];

const WAIT_MAX_S: f64 = 5.0;

/// Appends the method that both sites share to the description of one.
macro_rules! method {
    ($site:literal) => {
        concat!(
            $site,
            " The database has 200 MB. A host outside the cluster sends 16 reads, 3 writes and an \
             upload of 26 kB each second, each on its own connection and with a timeout of 45 s. \
             JACO has three hosts, and the requests take a route on the one without data. Compose \
             and Swarm have one host, and the requests take a published port. The own start lasts \
             from the start of the application's or the database's container until its server logs \
             that it serves. The longest wait leaves out the request of 25 s in `slow-update`. \
             After each operation but the restore, every acknowledged write is looked up. Each \
             figure is from one run."
        )
    };
}

const PARTS: [PartSpec<Application>; 2] = [
    (
        "django",
        Application::DjangoWithPgBouncer,
        method!("Django reaches PostgreSQL through a PgBouncer with its default settings."),
    ),
    ("wordpress", Application::WordPress, method!("WordPress and MariaDB have no healthchecks.")),
];

/// Measure failed requests and waits while a real site is updated, restarted, moved and restored.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "planned",
    note = "Each row is printed as soon as it is measured, and needs no other row.",
    note = "--part, --product and --operation may be given several times.",
    note = "The operation upgrade needs micromamba."
)]
pub(crate) struct Planned {
    /// measure only this site: django or wordpress
    #[argh(option, from_str_fn(part))]
    part: Vec<Application>,
    /// measure only this product: jaco, release (the last one of JACO), compose or swarm
    #[argh(option, from_str_fn(product))]
    product: Vec<Product>,
    /// measure only this operation: update, slow-update, setting, restart, restart-in-place,
    /// stopped-backup, move, switchover, drain, restore or upgrade
    #[argh(option, from_str_fn(operation))]
    operation: Vec<Operation>,
    /// the size of the database; 200 by default
    #[argh(option, default = "MEGABYTES")]
    megabytes: u64,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Product {
    Jaco,
    LastRelease,
    Peer(Peer),
}

/// Each product with its name for `--product`.
const PRODUCTS: [(&str, Product); 4] = [
    ("jaco", Product::Jaco),
    ("release", Product::LastRelease),
    ("compose", Product::Peer(Peer::Compose)),
    ("swarm", Product::Peer(Peer::Swarm)),
];

/// One site on one product, in a lab of its own.
struct Trial {
    application: Application,
    product: Product,
    operations: Vec<Operation>,
    megabytes: u64,
}

fn part(text: &str) -> Result<Application, String> {
    parse_part(&PARTS, text)
}

fn product(text: &str) -> Result<Product, String> {
    let found = PRODUCTS.into_iter().find(|(name, _)| *name == text);
    found.map(|(_, product)| product).ok_or_else(|| format!("unknown product {text}; see --help"))
}

fn operation(text: &str) -> Result<Operation, String> {
    let found = Operation::ALL.into_iter().find(|operation| operation.name() == text);
    found.ok_or_else(|| format!("unknown operation {text}; see --help"))
}

impl Planned {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let is_whole =
            self.product.is_empty() && self.operation.is_empty() && self.megabytes == MEGABYTES;
        ensure!(
            is_whole || recorded.is_none(),
            "the figures of --product, --operation and --megabytes cannot be recorded"
        );
        ensure_tools()?;
        let reporter = Reporter::new("planned", self.json.clone(), recorded)?;
        reporter.measure(&PARTS, &self.part, |application, reporter| {
            self.measure_site(application, reporter)
        })?;
        Ok(ExitCode::SUCCESS)
    }

    /// A product that fails keeps its earlier rows, and does not stop the others.
    fn measure_site(&self, application: Application, reporter: &mut Reporter) -> Result<()> {
        let mut ours = Vec::new();
        let mut peers = Vec::new();
        let mut failed = Vec::new();
        for (_, product) in PRODUCTS {
            let Some(trial) = self.trial(application, product) else { continue };
            let mut figures = Vec::new();
            let subject = format!("{} on {}", application.name(), product.name());
            let result = trial.run(self.jaco.as_deref(), &mut |operation, outcome| {
                eprintln!("{subject}, {}: {outcome}", operation.name());
                figures.extend(figures_of(application, operation, outcome));
            });
            if let Err(error) = result {
                eprintln!("{subject}: {error:#}");
                failed.push(product.name());
            }
            if product == Product::Jaco {
                ours = figures;
            } else {
                peers.push((product.name(), figures));
            }
        }
        beside_peers(&ours, &peers).iter().try_for_each(|figure| reporter.record(figure))?;
        ensure!(failed.is_empty(), "failed products: {}", failed.join(", "));
        Ok(())
    }

    /// Returns `None` if the options leave nothing to measure.
    fn trial(&self, application: Application, product: Product) -> Option<Trial> {
        let mut operations = Operation::ALL.to_vec();
        operations.retain(|operation| {
            is_chosen(&self.operation, operation)
                && operation.applies_to(application)
                && product.has(*operation)
        });
        if operations.is_empty() || !is_chosen(&self.product, &product) {
            return None;
        }
        Some(Trial { application, product, operations, megabytes: self.megabytes })
    }
}

fn is_chosen<T: PartialEq>(chosen: &[T], candidate: &T) -> bool {
    chosen.is_empty() || chosen.contains(candidate)
}

impl Product {
    fn name(self) -> &'static str {
        match self {
            Product::Jaco => "JACO",
            Product::LastRelease => Release::LAST.version,
            Product::Peer(peer) => peer.name(),
        }
    }

    fn has(self, operation: Operation) -> bool {
        match self {
            Product::Jaco | Product::LastRelease => true,
            Product::Peer(peer) => peer.has(operation),
        }
    }
}

/// Receives each row as soon as it is measured.
type Report<'a> = &'a mut dyn FnMut(Operation, &Outcome);

impl Trial {
    fn run(&self, jaco: Option<&Path>, report: Report<'_>) -> Result<()> {
        match self.product {
            Product::Jaco => self.on_cluster(&given_or_release(jaco.map(Path::to_owned))?, report),
            Product::LastRelease => self.on_cluster(&Release::LAST.binary()?, report),
            Product::Peer(peer) => peer.run(self, report),
        }
    }

    fn on_cluster(&self, binary: &Path, report: Report<'_>) -> Result<()> {
        with_cluster_of(binary, "bench-planned", 3, 3, |c| {
            let mut site = ClusterSite::prepare(c, self.application)?;
            site.open(c, self.megabytes)?;
            for &operation in &self.operations {
                report(operation, &site.measure(c, operation).context(operation.name())?);
            }
            Ok(())
        })
    }
}

fn figures_of(application: Application, operation: Operation, outcome: &Outcome) -> Vec<Figure> {
    let figure = |name: &str, value: f64, unit: &'static str, goal: Goal| {
        let name = format!("{}, {}: {name}", application.name(), operation.name());
        Figure::new(name, value, unit, goal)
    };
    let wait = outcome.traffic.longest_wait();
    let mut figures = vec![
        figure("failed requests", outcome.traffic.n_failed() as f64, "", Goal::AtMost(0.0)),
        figure("longest wait", wait.as_secs_f64(), "s", Goal::None),
        figure("own start", outcome.own_start.as_secs_f64(), "s", Goal::None),
    ];
    if SHORT_OPERATIONS.contains(&operation) {
        let rest = wait.saturating_sub(outcome.own_start).as_secs_f64();
        figures.push(figure("wait beyond the own start", rest, "s", Goal::AtMost(WAIT_MAX_S)));
    }
    if operation != Operation::Restore {
        let n_lost = outcome.lost_writes.len() as f64;
        figures.push(figure("lost writes", n_lost, "", Goal::AtMost(0.0)));
    }
    figures
}
