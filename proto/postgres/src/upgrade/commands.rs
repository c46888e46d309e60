//! The commands that prepare the new data, and start the two servers. They need only a POSIX shell and
//! the programs of PostgreSQL's images.
//!
//! Names and paths reach a script only as its arguments, and are never a part of its text.

use super::survey::Server;
use crate::container::PROGRAMS;
use crate::{Major, control, files};

/// The directory that the two private servers share. It has their sockets and their access rules.
pub const SOCKETS: &str = "/.jaco-sockets";

/// The named pipe of each [dump](super::dump), in [`SOCKETS`].
pub(super) const PIPE: &str = "/.jaco-sockets/pipe";

/// One of the two servers that run while the service is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Old,
    New,
}

impl Side {
    /// The port is only a part of the socket's name.
    pub(super) const fn port(self) -> &'static str {
        match self {
            Side::Old => "5431",
            Side::New => "5432",
        }
    }
}

/// A program with its arguments.
pub type Command = Vec<String>;

pub(super) fn shell(script: &str, arguments: &[&str]) -> Command {
    ["sh", "-c", script, "sh"].iter().chain(arguments).map(|word| (*word).to_owned()).collect()
}

/// Returns the first process of a container. When its input ends, as it does with the daemon, it shuts
/// the server down cleanly: the recovery after a kill would empty the unlogged tables.
pub fn hold(data: &str) -> Command {
    shell(r#"trap : INT TERM; read -r _; exec pg_ctl stop -s -D "$1" -m fast -t 3600"#, &[data])
}

/// Returns the first process of a container that has only clients. It ends with its input.
pub fn hold_clients() -> Command {
    shell("read -r _ || :", &[])
}

/// Prints `uid:gid` of the user as whom the image's entrypoint would run the server.
pub fn print_server_user() -> Command {
    let script = r#"set -e; user=; if [ "$(id -u)" = 0 ]; then user=postgres; fi
        uid=$(id -u $user); gid=$(id -g $user); echo "$uid:$gid""#;
    shell(script, &[])
}

/// Prints `uid:gid` of the owner of the data.
pub fn print_owner(data: &str) -> Command {
    shell(r#"stat -c %u:%g "$1/$2""#, &[data, files::VERSION])
}

/// Fails if the WAL is in another place than the data. It would end up with the data after an upgrade.
pub fn check_wal_is_inside(data: &str) -> Command {
    shell(r#"[ ! -L "$1/pg_wal" ] && [ ! -L "$1/pg_xlog" ]"#, &[data])
}

/// Prints the entries of a directory below `root`, each as `./PATH` and a zero byte.
pub fn list(root: &str, directory: &str) -> Command {
    shell(r#"cd "$1" && find "./$2" -mindepth 1 -maxdepth 1 -print0"#, &[root, directory])
}

/// Makes the data directory in the empty volume at `root`, as root. `initdb` needs a name for its user,
/// which the `user:` of a service may lack.
pub fn prepare(root: &str, data: &str, owner: &str) -> Command {
    let script = r#"set -e; mkdir -p "$2"; chown -R "$3" "$1"; chmod 1777 "$4"
        echo 'local all all trust' >"$4/pg_hba.conf"; chmod 644 "$4/pg_hba.conf"; mkfifo -m 666 "$5"
        while IFS=: read -r _ _ uid _; do [ "$uid" != "${3%:*}" ] || exit 0; done </etc/passwd
        echo "jaco:x:$3::/tmp:/bin/sh" >>/etc/passwd"#;
    shell(script, &[root, data, owner, SOCKETS, PIPE])
}

/// Creates empty data with the superuser, encoding and locale of the `old` server.
pub fn initdb(data: &str, old: &Server) -> Command {
    let locale = &old.locale;
    let mut command = vec![
        "initdb".to_owned(),
        "--no-sync".to_owned(),
        format!("--pgdata={data}"),
        format!("--username={}", old.superuser),
        format!("--encoding={}", locale.encoding_name),
        format!("--lc-collate={}", locale.datcollate),
        format!("--lc-ctype={}", locale.datctype),
    ];
    let provider = match locale.datlocprovider.as_deref() {
        Some("i") => Some("icu"),
        Some("b") => Some("builtin"),
        _ => None,
    };
    if let Some((provider, name)) = provider.zip(locale.datlocale.as_ref()) {
        command.push(format!("--locale-provider={provider}"));
        command.push(format!("--{provider}-locale={name}"));
    }
    command.extend(locale.daticurules.iter().map(|rules| format!("--icu-rules={rules}")));
    if old.has_checksums {
        command.push("--data-checksums".to_owned());
    }
    command
}

/// Copies pairs of paths as root, in place of whatever has the second path.
pub fn copy(pairs: &[(String, String)], old_owner: &str, new_owner: &str) -> Command {
    let action = r#"rm -rf "$2"; mkdir -p "${2%/*}"; cp -a "$1" "$2"; translate "$2""#;
    for_each_pair(action, pairs, old_owner, new_owner)
}

/// Gives the second directory of each pair the owner and mode of the first, if it exists.
pub fn copy_owner_and_mode(
    pairs: &[(String, String)],
    old_owner: &str,
    new_owner: &str,
) -> Command {
    let action = r#"if [ -d "$2" ]; then
            owner=$(stat -c %u:%g "$1"); mode=$(stat -c %a "$1")
            chown "$owner" "$2"; translate "$2" -maxdepth 0; chmod "$mode" "$2"
        fi"#;
    for_each_pair(action, pairs, old_owner, new_owner)
}

/// The `action` can call `translate`, which replaces the old server's user and group by the new one's. It
/// does so for each alone, because a file may be shared through the other. The group of root stays.
fn for_each_pair(
    action: &str,
    pairs: &[(String, String)],
    old_owner: &str,
    new_owner: &str,
) -> Command {
    let start = r#"set -e; old=$1 new=$2; shift 2
        translate() {
            [ "$old" != "$new" ] || return 0
            find "$@" -user "${old%:*}" -exec chown -h "${new%:*}" {} +
            [ "${old#*:}" = 0 ] || find "$@" -group "${old#*:}" -exec chown -h ":${new#*:}" {} +
        }"#;
    let script = format!("{start}\nwhile [ $# -gt 0 ]; do {action}; shift 2; done");
    let mut command = shell(&script, &[old_owner, new_owner]);
    command.extend(pairs.iter().flat_map(|(from, to)| [from.clone(), to.clone()]));
    command
}

/// Removes all that a directory has.
pub fn empty(directory: &str) -> Command {
    shell(r#"find "$1" -mindepth 1 -maxdepth 1 -exec rm -rf {} +"#, &[directory])
}

pub fn remove(path: &str) -> Command {
    shell(r#"rm -rf "$1""#, &[path])
}

/// Prints the file of `ALTER SYSTEM`, if there is one.
pub fn print_auto_settings(data: &str) -> Command {
    shell(r#"[ ! -e "$1/$2" ] || cat "$1/$2""#, &[data, files::AUTO_SETTINGS])
}

/// Replaces the contents of the file of `ALTER SYSTEM` by its input.
pub fn write_auto_settings(data: &str) -> Command {
    shell(r#"cat >"$1/$2""#, &[data, files::AUTO_SETTINGS])
}

/// Returns the arguments that a service's command gives the server, or `None` if it starts another
/// program. The official entrypoint puts `postgres` before a command that begins with a dash.
pub fn server_arguments(command: &[String]) -> Option<&[String]> {
    let Some((program, arguments)) = command.split_first() else { return Some(&[]) };
    if program.starts_with('-') {
        return Some(command);
    }
    let name = program.rsplit('/').next().unwrap_or_default();
    PROGRAMS.contains(&name).then_some(arguments)
}

/// Splits a value of `shared_preload_libraries`.
pub fn libraries_in(setting: &str) -> Vec<String> {
    setting.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The start of a private server.
#[derive(Clone, Debug)]
pub struct Start<'a> {
    pub side: Side,
    pub major: Major,
    pub data: &'a str,
    /// The [`server_arguments`] of the service.
    pub arguments: &'a [String],
    /// The libraries to preload, unless the `arguments` name others.
    pub libraries: Vec<String>,
}

impl Start<'_> {
    /// Starts the server in the background, and waits until it accepts connections.
    ///
    /// A server that was killed has left its process id, which another process may have in this container.
    /// `PG_GRANDPARENT_PID` tells the new one that this is no server.
    const SCRIPT: &'static str = r#"
        if [ -s "$1/postmaster.pid" ]; then read -r PG_GRANDPARENT_PID <"$1/postmaster.pid"; fi
        export PG_GRANDPARENT_PID
        postgres -D "$@" >/tmp/jaco-server.log 2>&1 </dev/null &
        until pg_isready -q -d template1; do
            kill -0 $! 2>/dev/null || { tail -n 20 /tmp/jaco-server.log >&2; exit 1; }
            sleep 0.1
        done"#;

    /// Prints the libraries that the server's own settings preload. Fails if it would reject a setting.
    pub fn print_own_libraries(&self) -> Command {
        let script = r#"exec postgres -C shared_preload_libraries -D "$@""#;
        [shell(script, &[self.data]), self.arguments.to_vec()].concat()
    }

    /// Starts the server with the service's own access rules, and stops it again. If their file is missing,
    /// the image's entrypoint may write it, so the private rules take its place.
    pub fn check(&self) -> Command {
        let script = format!(
            r#"[ -e "$(postgres -C hba_file -D "$@")" ] || set -- "$@" -c hba_file={SOCKETS}/pg_hba.conf
            {}
            kill $!; wait $!"#,
            Self::SCRIPT
        );
        self.command(&script, Vec::new())
    }

    /// Starts the server with rules that accept each user, and leaves it running.
    pub fn run(&self) -> Command {
        self.command(Self::SCRIPT, vec![format!("hba_file={SOCKETS}/pg_hba.conf")])
    }

    /// The `settings` follow the service's arguments, and so override them.
    fn command(&self, script: &str, mut settings: Vec<String>) -> Command {
        let Start { side, major, data, arguments, .. } = *self;
        settings.push(format!("port={}", side.port()));
        settings.push(format!("unix_socket_directories={SOCKETS}"));
        let shared = "listen_addresses= unix_socket_group= unix_socket_permissions=0777 ssl=off \
                      logging_collector=off log_destination=stderr log_statement=none lc_messages=C \
                      log_min_duration_statement=-1 autovacuum=off max_worker_processes=0 \
                      synchronous_standby_names=";
        let own = match side {
            // Without a command, the server keeps its WAL for the archive, should the upgrade fail. It
            // reads each page once, so it leaves the memory to the new server.
            Side::Old if major >= Major::new(15) => {
                "archive_command= archive_library= shared_buffers=128MB"
            }
            Side::Old => "archive_command= shared_buffers=128MB",
            // Nothing counts on these files before they are synced as a whole.
            Side::New => "archive_mode=off fsync=off full_page_writes=off synchronous_commit=off",
        };
        settings.extend(shared.split_whitespace().chain(own.split_whitespace()).map(str::to_owned));
        // Even without workers, a parallel build of a vector index asks for `maintenance_work_mem` of
        // shared memory, and a container has 64 MB.
        if major >= Major::new(11) {
            settings.push("max_parallel_maintenance_workers=0".to_owned());
        }
        let libraries = format!("shared_preload_libraries={}", self.libraries.join(","));
        let mut command = shell(script, &[data, "-c", &libraries]);
        command.extend_from_slice(arguments);
        command.extend(settings.into_iter().flat_map(|setting| ["-c".to_owned(), setting]));
        command
    }
}

/// Runs the SQL of its input in a database, and prints only the values.
pub fn query(database: &str) -> Command {
    // As an argument, a name with `=` would be taken for a connection string.
    let script = r#"
        export PGDATABASE="$1" PGCLIENTENCODING=UTF8 PGOPTIONS="$PGOPTIONS -c search_path=pg_catalog"
        exec psql -X -w -q -A -t -v ON_ERROR_STOP=1 -f -"#;
    shell(script, &[database])
}

/// Gathers the statistics without which the first queries would be slow.
pub fn analyze() -> Command {
    shell("exec vacuumdb -w -q --all --analyze-only --maintenance-db=template1", &[])
}

/// Fails unless the server has shut down cleanly, and syncs the file system of its data.
pub fn seal(data: &str) -> Command {
    let script = r#"case $(LC_ALL=C "$2" "$1") in
            *"state:"*" shut down
"*) sync -f "$1" ;;
            *) echo "the server has not shut down cleanly" >&2; exit 1 ;;
        esac"#;
    shell(script, &[data, control::PROGRAM])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upgrade::survey::Locale;

    #[test]
    fn only_a_command_that_starts_the_server_has_its_arguments() {
        let arguments = |text: &str| {
            let command = Vec::from_iter(text.split_whitespace().map(str::to_owned));
            server_arguments(&command).map(|arguments| arguments.join(" "))
        };
        for command in ["postgres -c a=1", "/usr/bin/postgres -c a=1", "-c a=1"] {
            assert_eq!(arguments(command).unwrap(), "-c a=1");
        }
        assert_eq!((arguments(""), arguments("bash start.sh")), (Some(String::new()), None));
    }

    #[test]
    fn the_new_data_has_the_provider_of_the_old_locale() {
        let locale = Locale {
            datlocprovider: Some("i".to_owned()),
            datlocale: Some("de-DE".to_owned()),
            ..Locale::default()
        };
        let command = initdb("/d", &Server { locale, ..Server::default() }).join(" ");
        assert!(command.ends_with("--locale-provider=icu --icu-locale=de-DE"), "{command}");
        assert!(!initdb("/d", &Server::default()).join(" ").contains("provider"));
    }
}
