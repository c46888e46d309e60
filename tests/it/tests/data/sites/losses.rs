//! The host of an application loses its power under load, and all its data returns from one instant.

use anyhow::{Context, Result};
use jaco_it::data::sites::{self, Website, standby_keys, with_three_engines};
use jaco_it::jaco_binary;
use jaco_lab::applications::Application;

const CUTS: u32 = 5;

#[test]
fn wordpress_survives_its_host() -> Result<()> {
    lose_hosts(Application::WordPress)
}

#[test]
fn gitea_with_postgres_survives_its_host() -> Result<()> {
    lose_hosts(Application::GiteaWithPostgres)
}

#[test]
fn gitea_with_sqlite_survives_its_host() -> Result<()> {
    lose_hosts(Application::GiteaWithSqlite)
}

#[test]
fn mediawiki_survives_its_host() -> Result<()> {
    lose_hosts(Application::MediaWiki)
}

#[test]
fn mongodb_survives_its_host() -> Result<()> {
    lose_hosts(Application::MongoDb)
}

#[test]
fn a_site_like_nextcloud_survives_its_host() -> Result<()> {
    lose_hosts(Application::LikeNextcloud)
}

#[test]
fn a_site_like_immich_survives_its_host() -> Result<()> {
    lose_hosts(Application::LikeImmich)
}

fn lose_hosts(application: Application) -> Result<()> {
    let cuts = sites::cuts(CUTS)?;
    let name = application.name();
    with_three_engines(&jaco_binary()?, &format!("lose-{name}"), application.engine()?, |c| {
        let mut site = Website::open(c, application, &standby_keys())?;
        for cut in 1..=cuts {
            let cost = site.lose_host(c).with_context(|| format!("cut {cut}"))?;
            println!("{name}, cut {cut}: {cost}");
            cost.findings.check_files()?;
        }
        Ok(())
    })
}
