//! The commands of Docker, Compose and Swarm that JACO lacks.

use super::Answer::{Advice, Apply, Names, Runs};
use super::{Habit, IN_THE_FILE};

const IMAGE_OF_DOCKER: &str =
    "do that with docker; `jaco image push IMAGE` sends the result to the cluster";
const BUILD: &str = "`jaco apply --build` builds and deploys; `jaco image push IMAGE` sends an image that docker has built";
const PULL: &str =
    "`jaco apply` looks for a newer image of each tag, and the nodes pull what they need";
const VOTERS: &str =
    "every node is a manager, and voters are chosen automatically; `jaco node ls` shows them";
const ONE_OFF: &str = "`jaco run SERVICE COMMAND` runs a command with the settings of a deployed service, and --image replaces its image; `jaco apply` starts the services of a compose file";
const ROLL_BACK: &str = "`jaco rollback {deployment:DEPLOYMENT}` returns all services of a deployment to its previous revision";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Habit] = &[
    ("ls|list|deployments|stacks", Runs("get deployments")),
    ("images", Runs("image ls")),
    ("volumes", Runs("volume ls")),
    ("networks", Runs("get networks")),
    ("nodes", Runs("node ls")),
    ("secrets", Runs("secret ls")),
    ("configs", Runs("config ls")),
    ("routes", Runs("get routes")),
    ("certs", Runs("get certs")),
    ("convert", Runs("config")),
    ("deploy|create", Apply),
    ("services", Names("ps")),
    ("info", Names("cluster status")),
    ("rmi", Names("image rm")),
    ("load", Names("image load")),
    ("push", Advice("`jaco image push {1:IMAGE}` sends an image to the cluster; docker pushes to a registry")),
    ("login", Advice("use `jaco registry login {1:REGISTRY} -u {-u|--username:USER}`")),
    ("logout", Advice("use `jaco registry logout {1:REGISTRY}`")),
    ("build|buildx|builder|bake", Advice(BUILD)),
    ("pull", Advice(PULL)),
    ("jobs", Runs("job ls")),
    ("attach", Advice("`jaco logs -f {1:SERVICE}` follows the output; `jaco exec {1:SERVICE}` opens a shell")),
    ("top", Advice("`jaco stats` shows what replicas use; `jaco exec {1:SERVICE} ps` lists the processes of one")),
    ("kill", Advice("`jaco stop {1:SERVICE}` stops it, `jaco restart {1:SERVICE}` replaces it, and `jaco exec {1:SERVICE} kill -{-s|--signal:HUP} 1` sends a signal")),
    ("pause", Names("stop")),
    ("unpause", Names("start")),
    ("port", Advice("`jaco ps` shows the published ports; `jaco port-forward {1:SERVICE} {2:5432}` reaches any other")),
    ("update|rename", Advice(IN_THE_FILE)),
    ("watch", Advice("run `jaco apply --build` after a change; `jaco status -w` watches the cluster")),
    ("export|commit", Advice("`jaco cp {1:SERVICE}:PATH .` copies files out of a replica")),
    ("save|import|tag|search|manifest|trust|publish|scout", Advice(IMAGE_OF_DOCKER)),
    ("plugin|checkpoint", Advice("do that with docker on each node; `jaco node ls` lists them")),
    ("init", Advice("`jaco cluster init` creates a cluster; `jaco apply` deploys a compose file as it is")),

    ("docker|container run", Advice(ONE_OFF)),
    ("compose|docker|container wait", Advice("`jaco wait {1:SERVICE} --for completed` waits until a job has succeeded, but does not exit with its code")),

    ("container", Advice("`jaco ps` lists the containers; `jaco --help` lists what acts on them")),
    ("container ls|list", Runs("ps")),
    ("container prune", Advice("ended containers are removed automatically; `jaco ps --all` shows those that are kept")),

    ("stack", Advice("a stack is a deployment: see `jaco apply`, `jaco ls`, `jaco ps` and `jaco delete`")),
    ("stack deploy|up", Apply),
    ("stack ls|list", Runs("get deployments")),
    ("stack ps", Runs("ps")),
    ("stack services", Names("get deployment")),
    ("stack rm|remove|down", Runs("delete")),
    ("stack config", Advice("use `jaco config -f {-c|--compose-file:FILE}`")),

    ("service|svc", Advice("a service is DEPLOYMENT/SERVICE: see `jaco ps`, `jaco logs`, `jaco scale` and `jaco restart`")),
    ("service|svc|services|stacks|deployments ls|list", Runs("get deployments")),
    ("service|svc ps", Names("ps")),
    ("service|svc logs", Names("logs")),
    ("service|svc scale", Names("scale")),
    ("service|svc inspect", Names("inspect")),
    ("service rollback", Advice(ROLL_BACK)),
    ("service update --rollback", Advice(ROLL_BACK)),
    ("service|svc create|run", Advice("add the service to a compose file, then run `jaco apply`")),
    ("service|svc rm|remove", Advice("remove the service from the compose file, then run `jaco apply`; `jaco stop {1:SERVICE}` only stops it")),
    ("service update", Advice(IN_THE_FILE)),
    ("service update --image", Advice("set `image: {--image:IMAGE}` in the compose file, then run `jaco apply`")),
    ("service update --replicas", Advice("use `jaco scale {1:SERVICE}={--replicas:N}`; for other changes, change the compose file, then run `jaco apply`")),
    ("service update --force", Advice("use `jaco restart {1:SERVICE}`; for other changes, change the compose file, then run `jaco apply`")),

    ("swarm", Advice("a swarm is a cluster: see `jaco cluster --help` and `jaco node --help`")),
    ("swarm init", Advice("use `jaco cluster init` on a node, or `jaco cluster init ssh://HOST`")),
    ("swarm join", Advice("use `jaco node add ssh://HOST`, or `jaco node join --peer HOST:7000` on the new node")),
    ("swarm join-token", Advice("use `jaco node issue-join-token`")),
    ("swarm leave", Advice("use `jaco node remove NODE`")),
    ("swarm update", Advice("use `jaco cluster set KEY=VALUE`")),
    ("swarm ca", Advice("use `jaco ca show`")),
    ("swarm unlock|unlock-key", Advice("a cluster is never locked; `jaco cluster recovery-key create` makes the key for backups")),

    ("node|machine|m rm|delete", Advice("`jaco node remove {1:NODE}` drains the node and removes it")),
    ("node ps", Advice("use `jaco ps --node {1:NODE}`")),
    ("node promote|demote", Advice(VOTERS)),
    ("node update", Advice("`jaco node label {1:NODE} KEY=VALUE` sets a label, and `jaco node drain {1:NODE}` empties the node")),
    ("node update --availability=drain", Advice("use `jaco node drain {1:NODE}`")),
    ("node update --availability=pause", Advice("use `jaco node cordon {1:NODE}`")),
    ("node update --availability=active", Advice("use `jaco node uncordon {1:NODE}`")),
    ("node update --label-add", Advice("use `jaco node label {1:NODE} {--label-add:KEY=VALUE}`")),
    ("node update --label-rm", Advice("use `jaco node label {1:NODE} {--label-rm:KEY}-`")),
    ("node update --role", Advice(VOTERS)),

    ("system", Advice("see `jaco cluster status`, `jaco events` and `jaco image prune`")),
    ("system events", Runs("events")),
    ("system info", Names("cluster status")),
    ("system df", Advice("`jaco why disk NODE` shows what fills a node's disk")),
    ("system prune", Advice("`jaco image prune` removes unused images, and `jaco volume rm VOLUME` a volume")),

    ("image|images list", Runs("image ls")),
    ("images ls", Runs("image ls")),
    ("image remove", Runs("image rm")),
    ("image build", Advice(BUILD)),
    ("image pull", Advice(PULL)),
    ("image inspect|history", Advice("`jaco image ls` lists the stored images, and `jaco inspect SERVICE` shows the image of a service")),
    ("image save|import|tag", Advice(IMAGE_OF_DOCKER)),

    ("volume list", Runs("volume ls")),
    ("volume remove", Runs("volume rm")),
    ("volume inspect", Advice("use `jaco volume ls -o json`")),
    ("volume create|update", Advice("declare the volume in the compose file, then run `jaco apply`")),
    ("volume prune", Advice("`jaco volume ls` shows the unused volumes, and `jaco volume rm VOLUME` deletes one")),

    ("network list", Runs("network ls")),
    ("network remove", Runs("network rm")),
    ("network inspect", Advice("use `jaco get networks`")),
    ("network connect|disconnect", Advice(IN_THE_FILE)),
    ("network prune", Advice("the networks of a deployment go with it; `jaco network rm NAME` removes a shared one")),

    ("job list", Runs("job ls")),
    ("cron list", Runs("cron ls")),

    ("secret list", Runs("secret ls")),
    ("secret remove", Runs("secret rm")),

    ("context|ctx inspect", Runs("context show")),
    ("context|ctx remove", Runs("context rm")),
    ("context|ctx create|update|import|export", Advice("use `jaco context add {1:NAME} --server ssh://HOST`")),
];
