//! The commands and flags of other tools that JACO lacks, each with its answer.
//!
//! A pattern is the words of a command, with alternatives separated by `|`, and then conditions on
//! the rest of the line: `NAME`, `NUMBER` or `FILE` for the next argument, `--flag` or
//! `--flag=value`. The longest pattern that matches counts.

mod docker;
mod others;

use Answer::Advice;

/// A pattern with its answer.
pub(super) type Habit = (&'static str, Answer);

/// The answer to a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Answer {
    /// This command means the same, and runs instead.
    Runs(&'static str),
    /// Like `Runs`, without kubectl's kind before the name, as in `deployment/web`.
    RunsOnName(&'static str),
    /// The error names this command with the typed arguments.
    Names(&'static str),
    /// The error names `apply` with the typed arguments that it has.
    Apply,
    /// The error gives this advice. It repeats only the arguments that it has placeholders for.
    Advice(&'static str),
}

/// The answer to a flag.
#[derive(Clone, Copy, Debug)]
pub(super) enum FlagAnswer {
    /// The option means the same as this one, which is given without its dashes.
    Option(&'static str),
    /// The switch means the same as this flag, which is given without its dashes.
    Switch(&'static str),
    /// JACO behaves like that without the switch.
    Needless,
    /// `--format`, which means `--output` unless it has a template.
    Format,
    Advice(&'static str),
}

const IN_THE_FILE: &str = "change the compose file, then run `jaco apply`";
const NAMESPACE: &str =
    "JACO has no namespaces; to select a deployment, write `-p {-n|--namespace:NAME}` after `jaco`";

/// The verbs of JACO that may follow `container`.
pub(super) const OF_CONTAINERS: &str = "cp|exec|inspect|logs|ps|restart|rm|start|stats|stop";

/// The commands without input flags that take `-p`.
pub(super) const TAKE_A_PROJECT: &str = "cron ls|cron pause|cron resume|cron run|delete|down|events|follow pause|follow resume|follow rm|get deployment|get jobs|history|inspect|job logs|job ls|ps|restart|rm|rollback|scale|start|stats|status|stop|wait|why";

/// The commands that take one name where other tools take several.
pub(super) const TAKE_ONE_NAME: &str = "config inspect|config rm|context rm|image rm|inspect|job cancel|network rm|node add|node cordon|node drain|node inspect|node remove|node uncordon|secret inspect|secret rm|token revoke|volume rm";

/// The commands that JACO lacks.
pub(super) const COMMANDS: [&[Habit]; 5] =
    [docker::COMMANDS, others::KUBECTL, others::KAMAL, others::UNCLOUD, others::GUESSES];

/// The lines that begin with a command of JACO, and mean something else in another tool. They run
/// as they are typed, and get the advice only if that fails.
#[rustfmt::skip]
pub(super) const AMBIGUOUS: &[Habit] = &[
    ("backup ls|list", Advice("use `jaco volume backups {1:SERVICE}`")),
    ("backup restore", Advice("use `jaco volume restore {1:SERVICE}`")),
    ("backup create|now|run|volume", Advice(BACK_UP)),
    ("backup cluster", Advice("use `jaco backup --output FILE`, or `jaco backup --to TARGET`")),
    ("backup FILE", Advice("`jaco backup --output {1:FILE}` backs up the cluster into that file; `jaco volume backup SERVICE` backs up the volumes of a service")),
    ("backup NAME", Advice(BACK_UP)),
    ("restore FILE", Advice("`jaco restore --input {1:FILE}` restores a whole cluster from that file; `jaco volume restore SERVICE` restores the volumes of a service")),
    ("restore NAME", Advice("`jaco volume restore {1:SERVICE}` restores the volumes of a service; `jaco restore --input FILE` restores a whole cluster")),
    ("rollback NUMBER", Advice("use `jaco rollback --to {1:1}`")),
    ("rollback NAME NUMBER", Advice("use `jaco rollback {1:DEPLOYMENT} --to {2:1}`")),

    ("get deployments NAME", Advice("use `jaco get deployment {1:DEPLOYMENT}`")),
    ("get replicas NAME", Advice("use `jaco ps {1:TARGET}`")),
    ("get routes NAME", Advice("use `jaco get route {1:DOMAIN}`")),
    ("get certs NAME", Advice("use `jaco get cert {1:DOMAIN}`")),
    ("node ls|list NAME", Advice("use `jaco node inspect {1:NODE}`")),
    ("context add NAME NAME", Advice("use `jaco context add {1:NAME} --server ssh://{2:HOST}`, without ssh:// for TLS")),

    ("delete|rm pod|pods|po NAME", Advice("`jaco restart {1:REPLICA}` replaces the container of a replica")),
    ("delete|rm deployment|deployments|deploy|namespace|ns|stack NAME", Advice("`jaco delete {1:DEPLOYMENT}` removes a deployment with all its services")),
    ("delete|rm service|svc NAME", Advice("remove the service from the compose file, then run `jaco apply`; `jaco stop {1:SERVICE}` only stops it")),
    ("delete|rm node|nodes|machine NAME", Advice("use `jaco node remove {1:NODE}`")),
    ("delete|rm secret|secrets NAME", Advice("use `jaco secret rm {1:NAME}`")),
    ("delete|rm configmap|cm|config NAME", Advice("use `jaco config rm {1:NAME}`")),
    ("delete|rm pvc|pv|volume NAME", Advice("`jaco volume rm {1:VOLUME}` deletes a volume with its data")),
    ("delete|rm job|jobs NAME", Advice("`jaco job cancel {1:RUN}` stops a run")),
    ("delete|rm token NAME", Advice("use `jaco token revoke {1:NAME}`")),

    ("config get-contexts|get-clusters|view", Advice("use `jaco context ls`")),
    ("config current-context", Advice("use `jaco context show`")),
    ("config use-context|use", Advice("use `jaco context use {1:CONTEXT}`")),
    ("config delete-context", Advice("use `jaco context rm {1:CONTEXT}`")),
    ("config set-context|set-cluster|set-credentials", Advice("use `jaco context add {1:NAME} --server ssh://HOST`")),
    ("config list", Advice("use `jaco config ls`")),
    ("config remove|delete", Advice("use `jaco config rm {1:NAME}`")),
    ("config set|get", Advice("`jaco cluster get` shows the settings of the cluster, and `jaco cluster set KEY=VALUE` changes one")),
];

const BACK_UP: &str = "`jaco volume backup {1:SERVICE}` backs up the volumes of a service; `jaco backup --output FILE` backs up the cluster, without volumes";

/// The commands, the flags and their answer. `*` is every command, and the empty one is the place
/// before the verb.
#[rustfmt::skip]
pub(super) const FLAGS: &[(&str, &str, FlagAnswer)] = {
    use FlagAnswer::{Advice, Format, Needless, Option, Switch};
    &[
        ("", "-c", Option("context")),
        ("", "-H|--host|--connect", Advice("write `--server ssh://{-H|--host|--connect:HOST}` instead, or use a context")),
        ("", "--dry-run", Advice("use `jaco plan`")),
        ("", "--compatibility", Needless),
        ("*", "--ansi", Option("color")),
        ("*", "--no-color|--no-ansi", Switch("color=never")),
        ("*", "--format", Format),
        ("events", "--filter", Advice("name a target or a type, as in `jaco events SERVICE --type replica`")),
        ("*", "--filter", Advice("name a target, or select from `-o json`; `jaco get replicas --help` lists filters")),
        ("*", "--no-trunc", Advice("output is cut only on a terminal; pipe it through cat")),
        ("apply|plan|diff|validate|config", "--file|-c|--compose-file", Option("compose")),
        ("apply|up|down|delete", "--remove-orphans|--prune", Needless),
        ("apply|up", "--quiet-pull|--with-registry-auth", Needless),
        ("apply|restart|scale", "--no-deps", Needless),
        ("apply|up", "--scale", Advice("run `jaco apply`, then `jaco scale {--scale:SERVICE=N}`")),
        ("apply|up", "--wait-timeout", Advice("use `jaco apply --timeout {--wait-timeout:60}s`")),
        ("apply|up", "--no-recreate|--no-start", Advice("`jaco apply` replaces only what has changed; `jaco plan` shows what that is")),
        ("up", "--force-recreate", Advice("use `jaco apply --force-recreate`")),
        ("up", "--pull", Advice("use `jaco apply --pull {--pull:always}`")),
        ("up", "-f|--file", Advice("use `jaco apply -f FILE`, or `jaco up FILE` in the foreground")),
        ("apply|up|down|rm|restart|stop", "-t|--time", Advice("set stop_grace_period in the compose file, then run `jaco apply`")),
        ("run", "-v|--volume", Advice("a run has the volumes of its service; `jaco cp FILE SERVICE:PATH` copies files into one")),
        ("run", "-p|--publish|-P|--service-ports", Advice("a run publishes no port; `jaco port-forward SERVICE 8080` reaches one of a replica")),
        ("run", "--use-aliases|--name", Advice("a run is in no DNS name, and JACO chooses its id; `jaco job ls` lists the runs")),
        ("run", "--build|--pull", Advice("a run has the deployed image; run `jaco apply --build` first, or name another with --image")),
        ("run", "--cap-add|--cap-drop|-l|--label", Advice(IN_THE_FILE)),
        ("run", "--env-from-file", Advice("pass each variable with -e, or set env_file in the compose file")),
        ("exec|run", "--no-TTY", Switch("no-tty")),
        ("run", "--remove-orphans|--quiet-pull|--quiet-build", Needless),
        ("down", "--rmi", Advice("run `jaco down`, then `jaco image prune`")),
        ("rm", "-f|--force|-s|--stop", Needless),
        ("get deployments|image ls", "-a|--all", Needless),
        ("image prune", "-a|--all", Switch("all-unused")),
        ("image prune", "-f|--force", Switch("yes")),
        ("volume rm", "-f|--force", Advice("--yes deletes the data without a confirmation")),
        ("logs", "--no-log-prefix", Switch("no-prefix")),
        ("logs", "--details", Advice("`jaco logs -o json` prints all fields of each line")),
        ("logs", "--index", Advice("name the replica, as in `jaco logs shop-web-0`")),
        ("events", "--json", Switch("output=json")),
        ("stats", "-a|--all", Advice("only running replicas are measured; `jaco ps -a` lists the others")),
        ("ps|status|events|stats|get deployments|get jobs|get routes|cron ls|node ls|secret ls|volume ls", "-A|--all-namespaces", Needless),
        ("exec|debug", "-n|--namespace", Advice(NAMESPACE)),
        ("node add|cluster init", "-n", Advice("a node has the hostname of its host")),
        ("*", "-n|--namespace", Advice(NAMESPACE)),
        ("ps|get deployments|get replicas|node ls|node list", "-w|--watch", Advice("`jaco status -w` shows every change")),
        ("logs|exec", "-c|--container", Advice("a replica has one container; name the service or the replica instead")),
        ("logs", "--lines", Option("tail")),
        ("logs", "-g", Option("grep")),
        ("ps", "-m|--machine", Option("node")),
        ("scale", "--replicas", Advice("use `jaco scale {1:SERVICE}={--replicas:N}`")),
        ("rollback", "--to-revision|--revision", Option("to")),
        ("history", "--revision", Advice("use `jaco get deployment {1:DEPLOYMENT} --revision {--revision:1}`")),
        ("token issue", "--duration|--ttl", Option("expires")),
        ("promote", "--cancel", Advice("`jaco volume restore SERVICE --cancel` ends a promotion, and `jaco move SERVICE --cancel` one that is a move")),
        ("promote", "--to", Advice("a promotion goes to the node of the standby; `jaco move SERVICE --to NODE` goes to any other")),
        ("move", "--node", Option("to")),
        ("move", "--force", Advice("--yes skips the question, --discard-writes leaves written files behind, and --max-downtime allows a longer stop")),
        ("node drain", "--ignore-daemonsets", Needless),
        ("node remove", "--with-data", Advice("run `jaco node drain {1:NODE} --with-data`, then `jaco node remove {1:NODE}`")),
        ("node drain|node remove", "--timeout", Option("deadline")),
        ("node add|cluster init", "-i|--ssh-key", Advice("JACO runs your own ssh; add the key to the SSH agent or to ~/.ssh/config")),
        ("apply", "--recreate", Switch("force-recreate")),
        ("delete", "-f|--filename", Advice("name the deployment, or write the flag first, as in `jaco -f FILE down`")),
        ("ps", "--services", Advice("use `jaco config --services`")),
        ("ps", "--status", Advice("use `jaco get replicas --state {--status:STATE}`")),
        ("inspect|node inspect", "--pretty", Needless),
        ("inspect|node inspect", "-f", Format),
        ("registry login", "-p|--password", Advice("other users could see it; use --password-stdin, or the prompt")),
        ("version", "--short|--client", Needless),
    ]
};
