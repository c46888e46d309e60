//! After a promotion, a user reads the diverged volume and host directory through another node, and
//! removes both.

use anyhow::{Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::{Cluster, Node, Run, list, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::{until, until_true};
use serde_json::json;

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

const SET_OWNER: &str = "import os; os.chown('/uploads', 70, 71); os.chmod('/uploads', 0o750)";

/// Prints what the container sees, changes its files, and exits with 7.
const EXAMINE: &str = "
import os, sys
root = os.stat('/uploads')
routes = open('/proc/net/route').readlines()[1:]
notes = [open(part + '/note').read().strip() for part in ['/data', '/uploads']]
print(*notes, root.st_uid, oct(root.st_mode), len(routes), os.path.exists('/live'))
os.remove('/data/note'); os.remove('/uploads/note')
sys.exit(7)";

#[test]
fn a_diverged_copy_is_read_cloned_and_removed_from_another_node() -> Result<()> {
    with_disks("standby-kept", 3, 3, |c| {
        let bank = diverged(c)?;
        let client = c.node(THIRD);
        until("the marks of the copies", standbys::TIMEOUT, || Ok(kept_notes(client).ok()))?;

        let run =
            ["run", "--copy", "0", "-u", "0", "--entrypoint", "python3", "bank/db", "-c", EXAMINE];
        let examined = client.jaco(&run)?.exits(7)?;
        let copied = shell(client, "$JACO cp --copy 0 bank/db:/data/note - | tar -xO")?.exits(0)?;
        for notices in [&examined.stderr, &copied.stderr] {
            let line = "Reading the diverged copy 0 of bank/db on node-1, of about ";
            ensure!(notices.contains(line), "{notices}");
        }
        let seen = examined.stdout;
        ensure!(seen == "old old 70 0o40750 0 False\n", "{seen}");
        ensure!(kept_notes(client)? == "old\nold\n", "the command has changed the copy");
        let live = shell(client, "$JACO cp bank/db:/data/note - | tar -xO")?.exits(0)?.stdout;
        ensure!(live == "new\n", "{live}");
        await_removal_of_clone(c.node(PRIMARY))?;
        refusals(client)?;
        removal(client, &bank)
    })
}

/// Leaves the note `old` in both parts of copy 0, and `new` in the data in use.
fn diverged(c: &mut Cluster) -> Result<Bank> {
    Database::Sqlite.import(c.lab())?;
    let mut bank = open(c, "bank", Database::Sqlite)?;
    for node in [PRIMARY, HOLDER] {
        shell(c.node(node), "mkdir live")?.exits(0)?;
    }
    bank.compose["services"]["db"]["volumes"] =
        json!(["data:/data", "/srv/uploads:/uploads", "/srv/live:/live:ro"]);
    protect(c, &mut bank, "manual", HOLDER)?;
    c.node(THIRD).jaco(&["exec", "-u", "0", "bank/db", "python3", "-c", SET_OWNER])?.exits(0)?;
    write_notes(c.node(THIRD), "old")?;
    // `echo` syncs nothing, so the power cut would take the notes.
    c.node(PRIMARY).host().sync_disk()?;
    c.lose(PRIMARY)?;
    c.await_down(PRIMARY, THIRD)?;
    c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
    write_notes(c.node(THIRD), "new")?;
    for command in ["cp --copy 0 bank/db:/data/note .", "--yes volume rm --diverged bank"] {
        is_refused(c.node(THIRD), command, "is down")?;
    }
    c.bring_back(PRIMARY)?;
    Ok(bank)
}

fn write_notes(client: &Node, text: &str) -> Result<()> {
    let script = format!("echo {text} >/data/note; echo {text} >/uploads/note");
    client.jaco(&["exec", "-u", "0", "bank/db", "sh", "-ec", &script])?.exits(0).map(drop)
}

fn kept_notes(client: &Node) -> Result<String> {
    let script =
        "for part in data uploads; do $JACO cp --copy 0 bank/db:/$part/note - | tar -xO; done";
    Ok(shell(client, script)?.exits(0)?.stdout)
}

fn await_removal_of_clone(holder: &Node) -> Result<()> {
    until_true("the removal of the clone", standbys::TIMEOUT, || {
        let containers = holder.engine().get("/containers/json?all=true")?;
        let volumes = holder.engine().get("/volumes")?;
        let mut names =
            list(&volumes["Volumes"])?.iter().filter_map(|volume| volume["Name"].as_str());
        let is_gone = names.all(|name| name.starts_with("jaco"))
            && list(&containers)?.iter().all(|row| row["Labels"]["jaco.volume_agent"] != "copy");
        Ok(is_gone)
    })
}

fn refusals(client: &Node) -> Result<()> {
    for (command, reason) in [
        ("cp --copy 0 bank/db:/bin/sh .", "is not in copy 0"),
        ("cp --copy 0 bank/db:/data/none .", "does not exist"),
        ("cp --copy 9 bank/db:/data/note .", "copy 9"),
        ("cp --copy 0 . bank/db:/data", "only reads"),
        ("run --copy 0 -d bank/db sh", "--detach"),
        ("volume rm --diverged bank", "--yes"),
        ("--yes volume rm --diverged bnak", "no deployment"),
    ] {
        is_refused(client, command, reason)?;
    }
    Ok(())
}

fn is_refused(client: &Node, command: &str, reason: &str) -> Result<()> {
    let refusal = shell(client, &format!("! $JACO {command}"))?.exits(0)?;
    ensure!(refusal.stderr.contains(reason), "{refusal:#?}");
    Ok(())
}

fn removal(client: &Node, bank: &Bank) -> Result<()> {
    for (command, answer, n_left) in [
        ("node remove node-1", "n", 2),
        ("node remove node-1 --force", "n", 2),
        ("volume rm --diverged bank", "n", 2),
        ("volume rm --diverged bank", "y", 0),
    ] {
        let script = format!("echo {answer} | script -qec \"$JACO {command}\" /dev/null");
        let screen = shell(client, &script)?.stdout;
        ensure!(screen.contains("copy 0 of /srv/uploads") && screen.contains("[y/N]"), "{screen}");
        ensure!(standbys::copies(client, bank, "diverged")?.len() == n_left, "{screen}");
    }
    ensure!(client.ok(&["volume", "rm", "--diverged", "bank"])? == json!([]));
    ensure!(standbys::copies(client, bank, "primary")?.len() == 2);
    Ok(())
}

/// Runs a script in the host's own `/srv`.
fn shell(node: &Node, script: &str) -> Result<Run> {
    Run::of(&mut node.bash(script)?)
}
