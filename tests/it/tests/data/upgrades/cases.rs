//! Runs many named cases in one lab, because each lab must load its images.

use std::env;

use anyhow::{Result, ensure};
use jaco_it::data::upgrades::Shop;
use jaco_it::{Cluster, Run, now, with_disks};
use jaco_lab::applications::StockPostgres;

/// The cases of one lab. A case that fails does not stop the others.
pub(crate) struct Cases<'a> {
    pub(crate) cluster: &'a mut Cluster,
    failures: Vec<String>,
}

/// Runs cases on a cluster whose hosts have these images. The error names each case that has failed.
pub(crate) fn with_cases(
    name: &str,
    n_nodes: u8,
    images: &[StockPostgres],
    test: impl FnOnce(&mut Cases<'_>) -> Result<()>,
) -> Result<()> {
    with_disks(name, n_nodes, n_nodes.into(), |cluster| {
        images.iter().try_for_each(|image| image.import(cluster.lab()))?;
        let mut cases = Cases { cluster, failures: Vec::new() };
        if let Err(error) = test(&mut cases) {
            cases.failures.push(format!("between the cases: {error:#}"));
        }
        ensure!(cases.failures.is_empty(), "{}", cases.failures.join("\n\n"));
        Ok(())
    })
}

impl Cases<'_> {
    /// Runs a case, unless the variable `CASES` has a word that is not in its name.
    pub(crate) fn run(
        &mut self,
        name: &str,
        shop: &mut Shop,
        case: impl FnOnce(&mut Cluster, &mut Shop) -> Result<()>,
    ) {
        if env::var("CASES").is_ok_and(|word| !name.contains(&word)) {
            return;
        }
        let began = now();
        let outcome = case(self.cluster, shop);
        let seconds = now().duration_since(began).unwrap_or_default().as_secs();
        let Err(error) = outcome else {
            println!("{name}: passed in {seconds} s");
            return;
        };
        println!("{name}: FAILED: {}", error.root_cause());
        self.failures.push(format!("{name}: {error:#}\n{}", shop.describe(self.cluster)));
    }

    /// Like [`Cases::run`], with a deployment of its own that is deleted afterwards.
    pub(crate) fn run_alone(
        &mut self,
        name: &str,
        deployment: &'static str,
        case: impl FnOnce(&Cluster, &mut Shop) -> Result<()>,
    ) {
        self.run(name, &mut Shop::new(deployment), |c, shop| {
            case(c, shop)?;
            shop.jaco(c, &["--yes", "delete", deployment, "--purge"])?.exits(0).map(drop)
        });
    }
}

/// Returns the error with which a command has ended, without the progress and the warnings before it.
pub(crate) fn last_error(run: &Run) -> &str {
    run.stderr.rsplit("Error:").next().unwrap_or_default()
}

pub(crate) fn expect(what: &str, found: &str, expected: &str) -> Result<()> {
    ensure!(found == expected, "{what}: {found:?} instead of {expected:?}");
    Ok(())
}
