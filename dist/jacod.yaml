# Configuration of jacod. Every key is commented out at its default. An unknown key is an error;
# `jaco doctor --config` checks this file and prints every value with its origin.
# Environment variables override this file: JACO_ and the key in capitals, dots as underscores.

# Directory of the durable state; must be on a local file system.
#data_dir: /var/lib/jaco

# This node's name. It must be unique in the cluster and cannot change after joining. Default: the
# hostname up to the first dot.
#node_name: node-1

# Listen addresses of the API and the peer transport. 0.0.0.0 selects one private address of
# this host; without a private address, neither port opens until both keys are set.
#listen_addr: 0.0.0.0:7000
#cluster_addr: 0.0.0.0:7001

# More addresses for the API over TLS, such as [0.0.0.0:7000] for a pipeline on the Internet.
#api:
#  listen: []

# Host (without port) at which other nodes reach this node, if it differs from the listen address.
#advertise_addr: ""

# The local API socket and the group that may use it. Members effectively have root on this host.
#unix_socket: /var/run/jaco/jaco.sock
#socket_group: jaco

# Docker Engine, API 1.41 or newer.
#docker_host: unix:///var/run/docker.sock

# Labels for placement constraints. Raft voters are also spread across values of jaco.io/zone.
#node_labels:
#  disk: ssd

# debug, info, warn or error; or by subsystem: {default: info, raft: debug}.
#log_level: info
# auto, journald, json or text.
#log_format: auto

# Resources reserved for the host. Memory 0 means the larger of 256MiB and 5 % of the total.
#reserved:
#  cpus: 0.1
#  memory: 0

# Host directories that an unprivileged service may bind.
#admission:
#  bind_paths: [/srv, /mnt, /media]

# Encrypted backups by this node. The schedule is a cron expression in UTC, such as "30 2 * * *", and
# the command gets the path of each new file. Run `jaco cluster recovery-key create` first. `to` names
# a target of `jaco volume target add`, which gets a copy of each file.
#backup:
#  schedule: ""
#  keep: 7
#  to: ""
#  command: []

# Channels for alerts by name, of type webhook, slack, discord, ntfy or email, for this node only.
# `jaco cluster set` adds a channel to all nodes.
# An example is {ops: {type: slack, url_file: /etc/jaco/slack.url}}. Reload the daemon and run
# `jaco notify test`.
#notify: {}

# An OpenTelemetry collector, such as http://127.0.0.1:4318, for traces and optionally metrics.
#otlp:
#  endpoint: ""
#  metrics: false

# The read-only page of `jaco ui`.
#dashboard: true

# Revisions kept per deployment, 1 to 50.
#history_limit: 10

# Length of one raft tick, 50ms to 500ms; the same on all nodes.
#raft_tick: 100ms
