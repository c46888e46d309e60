//! `jaco why disk`: lists what takes the space of a node's disks, and the commands that free it.

use crate::connect::client::Client;
use crate::output::{hanging, one_line, paragraphs, show};
use crate::{Globals, Outcome};
use jaco_endpoints::GetDisk;
use jaco_endpoints::view::{DiskItem, DiskView, FileSystemView};
use jaco_model::ByteSize;

/// Further and smaller items are summed up in one line.
const ITEMS_MAX: usize = 15;
const BYTES_MIN: u64 = 1 << 20;
/// The width of a size, with the sign of a lower bound.
const SIZE_WIDTH: usize = 9;

pub(crate) fn run(globals: &Globals, client: &Client, node: &str) -> Outcome {
    let view = client.call(GetDisk { name: node.to_owned() })?;
    show(globals, &view, || text(globals, &view));
    Ok(())
}

fn text(globals: &Globals, view: &DiskView) -> String {
    let mut blocks = Vec::new();
    for file_system in &view.file_systems {
        blocks.push(file_system_text(globals, view, file_system));
    }
    if !view.not_measured.is_empty() {
        let gaps = view.not_measured.iter().map(|gap| hanging(globals, "  ", &one_line(gap)));
        blocks.push(format!("Not measured:\n{}", String::from_iter(gaps)));
    }
    if view.partial {
        blocks.push(paragraphs(globals, "This token sees only the items of its deployments.\n"));
    }
    blocks.join("\n")
}

fn file_system_text(globals: &Globals, view: &DiskView, file_system: &FileSystemView) -> String {
    let FileSystemView { mount_point, used_bytes, available_bytes, .. } = file_system;
    let total = used_bytes.saturating_add(*available_bytes);
    let mut text = format!(
        "{} on {}: {} % full, {} of {} free\n",
        one_line(mount_point),
        view.node,
        used_bytes.saturating_mul(100).div_ceil(total.max(1)),
        ByteSize(*available_bytes),
        ByteSize(total),
    );
    if let Some(warning) = &file_system.warning {
        text += &hanging(globals, "", warning);
    }
    let mut rest = Vec::new();
    for (rank, item) in file_system.items.iter().enumerate() {
        // An item that was not counted to its end may be the largest.
        if (rank < ITEMS_MAX && item.bytes >= BYTES_MIN) || item.incomplete.is_some() {
            text += &item_text(globals, &view.node, item);
        } else {
            rest.push(item.bytes);
        }
    }
    if !rest.is_empty() {
        let noun = if rest.len() == 1 { "item" } else { "items" };
        let line = format!("{} smaller {noun}, which `-o json` lists", rest.len());
        text += &row(globals, &ByteSize(rest.iter().sum()).to_string(), &line);
    }
    let line = if view.partial {
        "unexplained: all that is not of your deployments"
    } else {
        "unexplained: the system, other programs, deleted files that are still open, and all that \
         was not counted"
    };
    text + &row(globals, &ByteSize(file_system.unexplained_bytes).to_string(), line)
}

fn item_text(globals: &Globals, node: &str, item: &DiskItem) -> String {
    let sign = if item.incomplete.is_some() { "> " } else { "" };
    let title = format!("{} {}", item.kind.as_str().replace('_', " "), item.name);
    let mut text = row(globals, &format!("{sign}{}", ByteSize(item.bytes)), &title);
    if let Some(reason) = &item.incomplete {
        text += &row(globals, "", &format!("It is larger: {reason}."));
    }
    text += &row(globals, "", &item.detail);
    if let Some(free) = &item.free {
        let place = if free.on_node { format!("  # on {node}") } else { String::new() };
        // A command is never wrapped, so that it can be copied.
        text += &format!("{:SIZE_WIDTH$}  $ {}{place}\n", "", one_line(&free.command));
        let lead = if free.loses_data { "Caution: this " } else { "Afterwards " };
        text += &row(globals, "", &format!("{lead}{}.", free.cost));
    }
    text
}

fn row(globals: &Globals, size: &str, text: &str) -> String {
    hanging(globals, &format!("{size:>SIZE_WIDTH$}  "), &one_line(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{DiskItemKind, FreeCommand};

    #[test]
    fn a_command_comes_with_its_cost_and_an_unfinished_count_is_never_folded() {
        let item = |kind, name: &str, bytes| DiskItem {
            kind,
            name: name.to_owned(),
            bytes,
            detail: "its purpose".to_owned(),
            ..DiskItem::default()
        };
        let free = FreeCommand {
            command: "docker rm old".to_owned(),
            on_node: true,
            cost: "deletes its files".to_owned(),
            loses_data: true,
        };
        let incomplete = Some("the count did not end".to_owned());
        let file_system = FileSystemView {
            mount_point: "/".to_owned(),
            used_bytes: 9_150_000_000,
            available_bytes: 850_000_000,
            unexplained_bytes: 8_000_000_000,
            warning: None,
            items: vec![
                DiskItem { free: Some(free), ..item(DiskItemKind::Container, "old", 970_000_000) },
                item(DiskItemKind::KeptLogs, "shop", 9_000),
                DiskItem { incomplete, ..item(DiskItemKind::Directory, "/srv/a\u{1b}b", 4_000) },
            ],
        };
        let view = DiskView {
            node: "n1".to_owned(),
            file_systems: vec![file_system],
            not_measured: vec!["directory /mnt: it hangs".to_owned()],
            partial: true,
        };
        let expected = "/ on n1: 92 % full, 811 MiB of 9.3 GiB free
  925 MiB  container old
           its purpose
           $ docker rm old  # on n1
           Caution: this deletes its files.
> 3.9 KiB  directory /srv/a b
           It is larger: the count did not end.
           its purpose
  8.8 KiB  1 smaller item, which `-o json` lists
  7.5 GiB  unexplained: all that is not of your deployments

Not measured:
  directory /mnt: it hangs

This token sees only the items of its deployments.
";
        assert_eq!(text(&Globals::plain(), &view), expected);
    }
}
