//! The commands of kubectl, Kamal and Uncloud that JACO lacks, and the words that users guess.

use super::Answer::{Advice, Names, Runs, RunsOnName};
use super::{Habit, IN_THE_FILE};

const ROUTES: &str = "the proxy is part of JACO; `jaco get routes` lists its routes, and `jaco why route DOMAIN` checks one";
const EXEC: &str = "`jaco exec SERVICE COMMAND` runs a command in a running container, and `jaco run SERVICE COMMAND` in a new one";
const CREATE_SECRET: &str =
    "use `jaco secret create {1:NAME} FILE`; without a file, it asks for the value";
const NO_SECRET_VALUES: &str =
    "no command prints the value of a secret; `jaco secret ls` lists the secrets";
const FIRST_NODE: &str = "use `jaco cluster init ssh://{1:HOST}`";
const FURTHER_NODE: &str = "use `jaco node add ssh://{1:HOST}`";

#[rustfmt::skip]
pub(super) const KUBECTL: &[Habit] = &[
    ("get|ls|list|describe nodes|node|no|machines", Runs("node ls")),
    ("get|describe nodes|node|no|machines NAME", Runs("node inspect")),
    ("get|ls|list|describe pods|pod|po|containers", Runs("ps")),
    ("get|ls|list|describe services|service|svc|deploy|statefulsets|statefulset|sts|daemonsets|daemonset|ds|namespaces|namespace|ns|stacks", Runs("get deployments")),
    ("get services|service|svc|deploy|statefulsets|statefulset|sts|daemonsets|daemonset|ds|namespaces|namespace|ns NAME", Runs("ps")),
    ("ls|list|describe deployments|deployment", Runs("get deployments")),
    ("get all", Runs("status")),
    ("get|ls|list events|event|ev", Runs("events")),
    ("get|ls|list|describe ingresses|ingress|ing|domains", Runs("get routes")),
    ("get|ls|list|describe certificates|certificate", Runs("get cert")),
    ("get|ls|list|describe secrets|secret", Runs("secret ls")),
    ("get|describe secrets|secret NAME", Runs("secret inspect")),
    ("get|ls|list|describe configmaps|configmap|cm|configs|config", Runs("config ls")),
    ("get|describe configmaps|configmap|cm|configs|config NAME", Runs("config inspect")),
    ("get|ls|list|describe cronjobs|cronjob|cj|schedules", Runs("cron ls")),
    ("get|describe job", Runs("job ls")),
    ("get|ls|list|describe pvc|pv|persistentvolumeclaims|persistentvolumes|volume", Runs("volume ls")),
    ("get|ls|list images", Runs("image ls")),
    ("get|ls|list tokens", Runs("token ls")),
    ("get|ls|list contexts", Runs("context ls")),
    ("get|ls|list backups", Advice("use `jaco volume backups {1:SERVICE}`")),

    ("describe", RunsOnName("inspect")),
    ("describe pods|pod|po|replica|services|service|svc|deployments|deployment|deploy|statefulset|sts|daemonset|ds|namespace|ns NAME", Runs("inspect")),
    ("describe ingress|ing|route NAME", Runs("get route")),

    ("rollout", Advice("see `jaco wait`, `jaco history`, `jaco rollback` and `jaco restart`")),
    ("rollout undo", RunsOnName("rollback")),
    ("rollout history", RunsOnName("history")),
    ("rollout status", RunsOnName("wait")),
    ("rollout restart", RunsOnName("restart")),
    ("rollout pause", Advice("a rollout cannot be paused by hand; `jaco rollback` returns to the previous revision")),
    ("rollout resume", Advice("`jaco restart {1:SERVICE}` tries a paused rollout again")),

    ("cordon", RunsOnName("node cordon")),
    ("uncordon", RunsOnName("node uncordon")),
    ("drain", Advice("use `jaco node drain {1:NODE}`")),
    ("label nodes|node|no", Runs("node label")),
    ("taint", Advice("`jaco node cordon {1:NODE}` keeps new replicas off a node")),
    ("top pods|pod|po", Runs("stats")),
    ("top nodes|node|no", Advice("`jaco ui` shows what each node uses, and `jaco stats` what each replica uses")),
    ("cluster-info", Runs("cluster status")),
    ("auth", Advice("`jaco whoami` shows what you may do, and `jaco token --help` how to give access to others")),
    ("auth whoami", Runs("whoami")),

    ("create secret generic", Advice(CREATE_SECRET)),
    ("create secret docker-registry", Advice("use `jaco registry login {--docker-server:REGISTRY} -u {--docker-username:USER}`")),
    ("create secret", Advice(CREATE_SECRET)),
    ("create configmap|cm|config", Advice("use `jaco config create {1:NAME} FILE`")),
    ("create token", Advice("use `jaco token issue --name {1:NAME}`")),
    ("create job", Advice("`jaco cron run SCHEDULE` runs a schedule now, and `jaco run SERVICE COMMAND` runs any command")),
    ("create namespace|ns", Advice("JACO has no namespaces; `jaco apply --name {1:NAME}` creates a deployment of that name")),
    ("edit|patch|replace|set|label|annotate|expose", Advice(IN_THE_FILE)),
    ("autoscale", Advice("JACO does not scale by itself; `jaco scale {1:SERVICE}=N` sets the number of replicas")),
    ("api-resources|explain", Advice("`jaco get --help` lists what JACO stores")),
    ("options", Advice("use `jaco help flags`")),
    ("kubectl|kamal|uc|uncloud", Advice("leave out that word; jaco answers the commands of that tool as they are")),
];

#[rustfmt::skip]
pub(super) const KAMAL: &[Habit] = &[
    ("setup", Advice("`jaco cluster init ssh://{1:HOST}` sets up a server, and `jaco apply` deploys to it")),
    ("redeploy", Advice("use `jaco apply --build`")),
    ("deploy|redeploy -d NAME", Advice("if that destination is another cluster, use `jaco --context {1:NAME} apply`; for a second deployment in this one, use `jaco apply --name NAME`")),
    ("deploy|redeploy --destination", Advice("if that destination is another cluster, use `jaco --context {--destination:NAME} apply`; for a second deployment in this one, use `jaco apply --name NAME`")),
    ("details", Runs("status")),
    ("remove|destroy|undeploy", Names("delete")),
    ("prune", Advice("`jaco image prune` removes unused images; ended containers are removed automatically")),
    ("lock", Advice("JACO has no deploy lock; `jaco apply --expect-revision 7` fails if somebody else has applied since revision 7")),
    ("env|envify", Advice("`jaco apply` sends the variables of the compose file and its env_file; `jaco config` shows them")),
    ("console|shell|sh|bash|ssh|dbc", Advice("`jaco exec {1:SERVICE}` opens a shell in a container")),
    ("proxy|traefik|caddy|ingress", Advice(ROUTES)),
    ("docs|man|manual", Advice("`jaco help all` lists the commands, and `jaco help apply` explains one")),

    ("app|accessory", Advice("apps and accessories are the services of a compose file: see `jaco apply`, `jaco ps` and `jaco logs`")),
    ("app|accessory logs", Runs("logs")),
    ("app|accessory details|containers", Runs("ps")),
    ("app images", Runs("image ls")),
    ("app version", Runs("history")),
    ("app|accessory boot", Advice("use `jaco apply`")),
    ("app|accessory start", Names("start")),
    ("app|accessory stop", Names("stop")),
    ("app|accessory restart|reboot", Names("restart")),
    ("app exec", Advice(EXEC)),
    ("accessory exec", Advice("use `jaco exec {1:SERVICE} COMMAND`")),
    ("app remove", Advice("use `jaco down`")),
    ("accessory remove", Advice("remove the service from the compose file, then run `jaco apply`")),
    ("app maintenance|live", Advice("after `jaco stop SERVICE` its routes answer 503, until `jaco start SERVICE`")),

    ("server", Advice("a server is a node: see `jaco node --help`")),
    ("server bootstrap|add", Advice("`jaco cluster init ssh://{1:HOST}` sets up the first server, and `jaco node add ssh://{1:HOST}` any other")),
    ("server exec", Advice("use ssh for a command on a node; `jaco node ls` lists the nodes")),
    ("secrets print|fetch|extract", Advice(NO_SECRET_VALUES)),
    ("registry setup", Advice("JACO needs no registry; `jaco image push IMAGE` sends an image to the cluster")),
    ("registry remove|rm", Advice("use `jaco registry logout {1:REGISTRY}`")),
];

#[rustfmt::skip]
pub(super) const UNCLOUD: &[Habit] = &[
    ("machine|m", Advice("a machine is a node: see `jaco node --help`")),
    ("machines", Runs("node ls")),
    ("machine|machines|m|nodes ls|list", Runs("node ls")),
    ("machine|m|node init", Advice(FIRST_NODE)),
    ("machine|m add", Advice(FURTHER_NODE)),
    ("machine|m remove", Advice("`jaco node remove {1:NODE}` drains the node and removes it")),
    ("machine|m|node token|join-token", Advice("use `jaco node issue-join-token`")),
    ("machine|m|node rename", Advice("a node keeps its name; `jaco node label {1:NODE} KEY=VALUE` gives it a label")),

    ("service|svc exec", Runs("exec")),
    ("service|svc start", Names("start")),
    ("service|svc stop", Names("stop")),
    ("service|svc restart", Names("restart")),

    ("ctx", Runs("context")),
    ("dns", Advice("JACO reserves no domain; point your own at a node, and check it with `jaco why route DOMAIN`")),
    ("wg", Advice("`jaco why node NODE` checks the connections of a node")),
];

#[rustfmt::skip]
pub(super) const GUESSES: &[Habit] = &[
    ("dashboard|gui", Runs("ui")),
    ("tokens", Runs("token ls")),
    ("contexts", Runs("context ls")),
    ("domains", Runs("get routes")),
    ("certificates", Runs("get certs")),
    ("replicas|pods|containers", Runs("ps")),
    ("backups", Names("volume backups")),
    ("undo|revert", Names("rollback")),
    ("lint|check", Advice("`jaco validate` checks a compose file, and `jaco doctor` the cluster")),
    ("upgrade", Advice("`jaco cluster upgrade --file RELEASE` upgrades JACO on all nodes; `jaco apply` updates your services")),
    ("alert|alerts", Advice("`jaco notify test` tests the alert channels, and `jaco status` shows what is wrong now")),

    ("ls|list volumes", Runs("volume ls")),
    ("ls|list networks", Runs("get networks")),
    ("ls|list routes", Runs("get routes")),
    ("ls|list jobs", Runs("job ls")),
    ("volumes ls|list", Runs("volume ls")),
    ("secrets ls|list", Runs("secret ls")),
    ("tokens ls|list", Runs("token ls")),

    ("token|tokens create|add|new|generate", Runs("token issue")),
    ("token|tokens rm|remove|delete", Advice("use `jaco token revoke {1:NAME}`")),

    ("cluster create|new|bootstrap", Advice(FIRST_NODE)),
    ("cluster add|join", Advice(FURTHER_NODE)),
    ("join", Advice(FURTHER_NODE)),
    ("add node|machine|server", Advice(FURTHER_NODE)),
    ("cluster info", Runs("cluster status")),
    ("cluster nodes", Runs("node ls")),
    ("cluster ls|list", Runs("context ls")),
    ("cluster backup", Names("backup")),
    ("cluster restore", Names("restore")),
    ("node status", Runs("node ls")),
    ("node describe|show", Runs("node inspect")),

    ("secret|secrets add|set", Advice(CREATE_SECRET)),
    ("secrets create", Advice(CREATE_SECRET)),
    ("secret|secrets update|edit", Advice("use `jaco secret rotate {1:NAME} FILE`; without a file, it asks for the value")),
    ("secret|secrets cat|get|show", Advice(NO_SECRET_VALUES)),
    ("secret delete", Names("secret rm")),
    ("image delete", Names("image rm")),
    ("network delete", Names("network rm")),
    ("volume delete", Names("volume rm")),
    ("volume snapshot", Names("volume backup")),
    ("volume promote", Names("promote")),
    ("failover|switchover", Names("promote")),
    ("node failover", Advice("`jaco promote --lost {1:NODE}` starts the services of a lost node on their standbys")),
    ("standby|standbys|replicate", Advice("write `standby: auto` in the `x-jaco` of the service and apply it; `jaco status` shows the standbys")),
    ("volume move|mv|migrate", Advice("a volume moves with its service: use `jaco move SERVICE --to NODE`")),
    ("service|svc move|mv", Names("move")),
    ("mv|relocate", Names("move")),
    ("migrate", Advice("`jaco move {1:SERVICE} --to NODE` moves a service with its data; `jaco run SERVICE COMMAND` runs the migrations of a database")),
    ("node evacuate|migrate", Advice("use `jaco node drain {1:NODE} --with-data`")),
    ("volume targets", Runs("volume target ls")),
    ("volume target list", Runs("volume target ls")),
    ("volume target remove|delete", Names("volume target rm")),
    ("volume target create", Advice("use `jaco volume target add {1:NAME} URL`")),
    ("context|ctx delete", Names("context rm")),
    ("context|ctx switch|set", Names("context use")),
    ("context|ctx current", Runs("context show")),
    ("job run|start|create", Advice("`jaco run {1:SERVICE}` runs the command of a service once")),
    ("job stop|kill|rm|delete", Advice("use `jaco job cancel {1:RUN}`")),
    ("follow list|status", Runs("follow ls")),
    ("follow remove|delete", Names("follow rm")),
    ("follow sync|reconcile", Names("follow resume")),
    ("cron logs", Names("job logs")),
    ("cron add|create", Advice("add the schedule to the compose file, then run `jaco apply`")),
];
