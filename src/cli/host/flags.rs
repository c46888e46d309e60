//! The flags of the verbs that a host performs.

use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// The default directory of the binary, as written in the units.
pub const PREFIX: &str = "/usr/local/bin";

/// run the daemon in the foreground
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "daemon")]
pub struct Daemon {
    /// the configuration file of the daemon (default: /etc/jaco/jacod.yaml)
    #[argh(option, arg_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// install, update or repair JACO on this host
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "install")]
pub struct Install {
    /// the directory of the jaco binary (default: /usr/local/bin)
    #[argh(option, arg_name = "DIR", default = "PathBuf::from(PREFIX)")]
    pub prefix: PathBuf,
    /// write this setting into jacod.yaml; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// only check that this version can read the data on this host
    #[argh(switch)]
    pub check: bool,
    /// do not start or restart the daemon
    #[argh(switch)]
    pub no_start: bool,
    /// do not write systemd units or run systemctl
    #[argh(switch)]
    pub no_systemd: bool,
    /// install below this directory and change no users or services, as when you build a package
    #[argh(option, arg_name = "DIR", default = "PathBuf::from(\"/\")")]
    pub root: PathBuf,
}

/// remove JACO from this host
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "uninstall")]
pub struct Uninstall {
    /// the directory of the jaco binary (default: /usr/local/bin)
    #[argh(option, arg_name = "DIR", default = "PathBuf::from(PREFIX)")]
    pub prefix: PathBuf,
    /// also leave the cluster, and delete JACO's containers, networks, configuration, data and user
    /// on this host
    #[argh(switch)]
    pub purge: bool,
    /// with --purge, delete the deployments' volumes on this host as well
    #[argh(switch)]
    pub volumes: bool,
    /// go on even if this node is the last one, cannot leave its cluster, or has the only copy of
    /// data that is in use
    #[argh(switch)]
    pub force: bool,
    /// do not run systemctl
    #[argh(switch)]
    pub no_systemd: bool,
    /// remove JACO below this directory and change no users or services, as when you build a
    /// package
    #[argh(option, arg_name = "DIR", default = "PathBuf::from(\"/\")")]
    pub root: PathBuf,
}

/// check that this host can become a node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "check")]
pub struct CheckHost {
    /// also check that this host reaches this port of a node; may be repeated
    #[argh(option, arg_name = "HOST:PORT")]
    pub peer: Vec<String>,
    /// check as if jacod.yaml had this setting; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// start no trial container
    #[argh(switch)]
    pub no_trial: bool,
}

/// rebuild a lost cluster on this host from its backup
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
pub struct Restore {
    /// the backup file, or - for standard input
    #[argh(option, arg_name = "FILE")]
    pub input: Option<String>,
    /// fetch the newest backup from this backup target instead; dir:// means a path on this host
    #[argh(option, arg_name = "URL")]
    pub from: Option<String>,
    /// with --from, fetch the backup of this name instead of the newest
    #[argh(option, arg_name = "NAME")]
    pub backup: Option<String>,
    /// the file with the private SSH key for an SFTP server
    #[argh(option, arg_name = "FILE")]
    pub identity: Option<String>,
    /// the file with the login password for an SFTP server
    #[argh(option, arg_name = "FILE")]
    pub ssh_password_file: Option<String>,
    /// the key or the fingerprint that the SFTP server must have
    #[argh(option, arg_name = "KEY")]
    pub host_key: Option<String>,
    /// the name of this node in the cluster (default: this host's name)
    #[argh(option, arg_name = "NAME")]
    pub name: Option<String>,
    /// the file with the recovery key that decrypts the backup
    #[argh(option, arg_name = "FILE")]
    pub key_file: Option<String>,
    /// only check that the backup is complete and can be read
    #[argh(switch)]
    pub check: bool,
    /// start no containers, backups or certificate requests until you run `jaco cluster resume`
    #[argh(switch)]
    pub paused: bool,
    /// revoke all tokens, including those that were revoked after the backup and would work again
    #[argh(switch)]
    pub revoke_tokens: bool,
    /// only write the files of each deployment into this new directory, ready for `jaco apply`
    #[argh(option, arg_name = "DIR")]
    pub extract: Option<PathBuf>,
}

/// upgrade JACO on this host to another release
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "self-upgrade")]
pub struct SelfUpgrade {
    /// the .tar.gz file of the release, with SHA256SUMS and SHA256SUMS.minisig in the same
    /// directory
    #[argh(option, arg_name = "FILE")]
    pub file: Option<PathBuf>,
    /// download the release from this https:// address
    #[argh(option, arg_name = "URL")]
    pub url: Option<String>,
    /// accept an unsigned archive or binary if it has this SHA-256 checksum
    #[argh(option, arg_name = "CHECKSUM")]
    pub sha256: Option<String>,
    /// accept a version that is older than the installed one
    #[argh(switch)]
    pub allow_downgrade: bool,
    /// only verify the release, and install nothing
    #[argh(switch)]
    pub dry_run: bool,
    /// the directory of the jaco binary, if it is neither that of jaco.service nor /usr/local/bin
    #[argh(option, arg_name = "DIR")]
    pub prefix: Option<PathBuf>,
}

/// run a project on this machine in the foreground
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "up")]
pub struct Up {
    /// a project directory, a compose file or a jaco.yaml (default: .)
    #[argh(positional, arg_name = "PATH")]
    pub path: Option<String>,
    /// leave the containers running when the command ends
    #[argh(switch)]
    pub keep: bool,
    /// keep the state of the daemon in this directory (default: below $XDG_STATE_HOME/jaco/up)
    #[argh(option, arg_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// forget the state of earlier runs first
    #[argh(switch)]
    pub fresh: bool,
    /// build the image of every service that has a `build` section, not only the missing images
    #[argh(switch)]
    pub build: bool,
    /// fail instead of building an image that is missing
    #[argh(switch)]
    pub no_build: bool,
    /// keep using the volumes that Docker Compose created for this project
    #[argh(switch)]
    pub adopt_volumes: bool,
    /// start with empty volumes instead of those that Docker Compose created
    #[argh(switch)]
    pub new_volumes: bool,
    /// decrypt the project's files only with the keys in this file (default: the keys that
    /// SOPS uses)
    #[argh(option, arg_name = "FILE")]
    pub age_key_file: Option<String>,
}
