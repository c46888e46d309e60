//! Sites whose compose files have only a route meet bad releases and `down --volumes`. Each comes back
//! by a command that JACO has printed, and the command that this prints undoes that.

mod site;

use std::env;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::DEPLOYMENT;
use jaco_it::{Cluster, Run, now, with_disks};
use jaco_lab::applications::{Application, BadRelease};

use site::{Placement, Site};

/// The exit code of an apply that JACO has rolled back.
const ROLLED_BACK: i32 = 4;

#[test]
fn django_is_brought_back_on_one_host() -> Result<()> {
    meet_each_case(Application::Django, 1, Placement::Unconstrained)
}

#[test]
fn django_is_brought_back_with_its_data_on_two_of_three_hosts() -> Result<()> {
    meet_each_case(Application::Django, 3, Placement::Apart)
}

#[test]
fn wordpress_is_brought_back_on_one_host() -> Result<()> {
    meet_each_case(Application::WordPress, 1, Placement::Unconstrained)
}

#[test]
fn wordpress_is_brought_back_on_three_hosts() -> Result<()> {
    meet_each_case(Application::WordPress, 3, Placement::Unconstrained)
}

/// An accident that a site meets.
#[derive(Clone, Copy, Debug)]
enum Case {
    Release(BadRelease),
    Deletion,
}

impl Case {
    /// Returns all cases, or those with the word of the variable `CASES` in their names.
    fn selected() -> Result<Vec<Case>> {
        let word = env::var("CASES").unwrap_or_default();
        let all = BadRelease::ALL.map(Case::Release).into_iter().chain([Case::Deletion]);
        let cases = Vec::from_iter(all.filter(|case| case.name().contains(&word)));
        ensure!(!cases.is_empty(), "no case has {word:?} in its name");
        Ok(cases)
    }

    fn name(self) -> &'static str {
        match self {
            Case::Release(release) => release.name(),
            Case::Deletion => "down-volumes",
        }
    }

    fn run(self, site: &mut Site<'_>) -> Result<()> {
        site.add_lasting_uploads().context("at the beginning")?;
        match self {
            Case::Release(release) => undo_release(site, release)?,
            Case::Deletion => undo_deletion(site)?,
        }
        site.check_good_state().context("at the end")
    }
}

/// One site meets the cases in turn. After a failure, a new site meets the remaining ones.
fn meet_each_case(application: Application, n_nodes: u8, placement: Placement) -> Result<()> {
    let cases = Case::selected()?;
    let name = format!("undo-{}-{n_nodes}", application.name());
    with_disks(&name, n_nodes, n_nodes.into(), |c: &mut Cluster| {
        let mut site = Site::prepare(c, application, placement)?;
        let mut failures = Vec::new();
        let mut is_sound = false;
        for case in cases {
            let began = now();
            let opened = if is_sound { Ok(()) } else { site.open_anew().context("a new site") };
            let outcome = opened.and_then(|()| case.run(&mut site));
            is_sound = outcome.is_ok();
            let transcript = site.take_transcript();
            let Err(error) = outcome else {
                let seconds = now().duration_since(began).unwrap_or_default().as_secs();
                println!("{}: passed in {seconds} s", case.name());
                continue;
            };
            println!("{}: FAILED: {error:#}\n{transcript}{}", case.name(), site.describe());
            failures.push(format!("{}: {error:#}", case.name()));
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
        Ok(())
    })
}

fn undo_release(site: &mut Site<'_>, release: BadRelease) -> Result<()> {
    let applied = site.apply_release(release)?;
    let undo = if release == BadRelease::DropsColumn {
        applied.exits(0)?;
        undo_in_history(site)?
    } else {
        printed(&applied.exits(ROLLED_BACK)?, "--restore-data")?
    };
    let earlier = site.lasting_uploads().to_vec();
    let later = site.add_uploads().context("after the release")?;
    // Without the column, the later uploads have no captions either.
    let (whole, damaged) = if release == BadRelease::DropsColumn {
        (Vec::new(), [earlier, later].concat())
    } else {
        (later, earlier)
    };
    let check_damage = |site: &Site<'_>| site.check_uploads(&whole, &damaged, release.symptom());
    check_damage(site).context("after the release")?;

    let undone = site.run_printed(&undo)?;
    site.check_lasting_uploads().context("after the undo")?;
    site.add_lasting_uploads().context("after the undo")?;

    let redone = site.run_printed(&printed(&undone, "--restore-data")?)?;
    check_damage(site).context("after the second command")?;

    site.run_printed(&printed(&redone, "--restore-data")?)?;
    site.check_lasting_uploads().context("after the third command")
}

/// An apply that succeeds names no way back, but the history has one for its revision.
fn undo_in_history(site: &mut Site<'_>) -> Result<String> {
    printed(&site.jaco(&["history"])?.exits(0)?, "--restore-data")
}

fn undo_deletion(site: &mut Site<'_>) -> Result<()> {
    let deleted = site.jaco(&["--yes", "down", "--volumes"])?.exits(0)?;
    site.check_gone().context("after the deletion")?;

    let recovered = site.run_printed(&printed(&deleted, "--restore-from")?)?;
    site.check_lasting_uploads().context("after the recovery")?;
    site.add_lasting_uploads().context("after the recovery")?;

    let deleted = site.run_printed(&printed(&recovered, &format!("{DEPLOYMENT} --volumes"))?)?;
    site.check_gone().context("after the second command")?;

    site.run_printed(&printed(&deleted, "--restore-from")?)?;
    site.check_lasting_uploads().context("after the third command")
}

/// Returns the last command with these words in an output. It ends with its line or at a backtick.
fn printed(run: &Run, words: &str) -> Result<String> {
    let output = format!("{}\n{}", run.stdout, run.stderr);
    let mut commands = output.split(['`', '\n']).filter_map(|text| text.get(text.find("jaco ")?..));
    let command = commands.rfind(|command| command.contains(words));
    Ok(command.with_context(|| format!("no command with {words} in:\n{output}"))?.to_owned())
}
