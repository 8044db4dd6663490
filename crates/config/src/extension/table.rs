//! The table of `#@` settings. It drives the parser, spelling suggestions and the manual.

/// The context in which a setting is allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingScope {
    /// In ha.cf: `#@ probe on`.
    HaCf,
    /// In ha.cf, about all services: `#@ monitor 10s`.
    Services,
    /// In haresources, below a group: `#@ name=web`.
    Group,
    /// In haresources, about one resource: `#@ apache2: monitor=15s`.
    Resource,
    /// In authkeys: `#@ accept 1`.
    Authkeys,
}

/// The definition of a `#@` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extension {
    pub scope: SettingScope,
    pub name: &'static str,
    /// The allowed keywords; empty if the value has its own syntax.
    pub values: &'static [&'static str],
    /// A valid example line.
    pub example: &'static str,
    /// The description for the manual.
    pub text: &'static str,
}

/// Finds a setting by context and name.
pub(crate) fn find(scope: SettingScope, name: &str) -> Option<&'static Extension> {
    EXTENSIONS
        .iter()
        .find(|setting| setting.scope == scope && setting.name == name)
}

/// Returns the names of all settings in a context.
pub(crate) fn names(scope: SettingScope) -> impl Iterator<Item = &'static str> + Clone {
    EXTENSIONS
        .iter()
        .filter(move |setting| setting.scope == scope)
        .map(|setting| setting.name)
}

const fn ha_cf(
    name: &'static str,
    values: &'static [&'static str],
    example: &'static str,
    text: &'static str,
) -> Extension {
    Extension {
        scope: SettingScope::HaCf,
        name,
        values,
        example,
        text,
    }
}
const fn free(
    scope: SettingScope,
    name: &'static str,
    example: &'static str,
    text: &'static str,
) -> Extension {
    Extension {
        scope,
        name,
        values: &[],
        example,
        text,
    }
}

/// All settings, in the order of the manual.
pub const EXTENSIONS: &[Extension] = &[
    ha_cf(
        "profile",
        &["tutorial", "default", "fast", "fastest"],
        "#@ profile default",
        "a preset for keepalive, warntime, deadtime and initdead; an explicit directive overrides the profile",
    ),
    ha_cf(
        "fastdead",
        &["off", "auto"],
        "#@ fastdead auto",
        "fast failure detection. `auto` declares a node dead before `deadtime` if it stops answering pings, if a \
         direct cable to it loses carrier and it answers nothing, or if it has lost its service addresses. It also \
         shortens the timeout after a day of punctual heartbeats. `off` always waits for `deadtime`. A duration \
         sets the shortest timeout allowed",
    ),
    ha_cf(
        "outside",
        &["on", "off"],
        "#@ outside on",
        "if heartbeats fail on the network of a service address but still arrive on another link, move the group \
         to the node that can still reach the router or other hosts in that network. `ping` lines take precedence",
    ),
    ha_cf(
        "probe",
        &["on", "off", "warn"],
        "#@ probe on",
        "before taking over from an unreachable node, check by ARP that no host still answers for the service \
         address. With `warn`, an answer is only logged, and the failover goes ahead",
    ),
    ha_cf(
        "expire",
        &["on", "off"],
        "#@ expire on",
        "give service addresses a limited lifetime, so that the kernel removes them if the daemon hangs or is \
         killed",
    ),
    ha_cf(
        "apply",
        &["allow", "deny"],
        "#@ apply allow",
        "`allow` lets `systole apply` on any node replace this node's ha.cf and haresources. Anyone who has the \
         key in authkeys then has root access. Requires encrypted heartbeats (a `sealed` key). The default is \
         `deny`",
    ),
    ha_cf(
        "ping",
        &["gateway"],
        "#@ ping gateway",
        "ping the default gateway from each node, and run groups on a node that reaches it",
    ),
    free(
        SettingScope::HaCf,
        "witness",
        "#@ witness ssh:ha@nas/ha",
        "add a third vote to a two-node cluster, so that a partition does not cause a split brain. This vote, the \
         witness, is a host (`pi`, `pi 10.1.0.9`), a directory (`ssh:USER@HOST/DIRECTORY`, `dir:/DIRECTORY`), an \
         S3 bucket (`s3:https://HOST/BUCKET/PREFIX`) or etcd (`etcd:https://HOST,HOST,HOST/PREFIX`)",
    ),
    free(
        SettingScope::HaCf,
        "fence",
        "#@ fence alpha http off=http://plug/off is=http://plug/state expect=OFF",
        "a fence device that powers off the named node before failover. The type is `http` (a device controlled by \
         URLs), or an agent from fence-agents with its `NAME=VALUE` options",
    ),
    free(
        SettingScope::HaCf,
        "web",
        "#@ web 192.168.1.1:6940 192.168.1.2:6940",
        "serve the status page on these addresses, from an unprivileged process. With only a port, or no value, it \
         listens on localhost",
    ),
    free(
        SettingScope::HaCf,
        "notify",
        "#@ notify ops@example.org https://chat.example.org/hook",
        "send notifications to these email addresses and webhooks. The chat service is detected from the URL, or \
         you can name it, as in `ntfy=https://...`",
    ),
    free(
        SettingScope::HaCf,
        "accept",
        "#@ accept unreplicated:redis-server",
        "accept findings of this node by the keys that `systole status` shows in brackets. They stay visible, but \
         neither degrade the status nor prevent a switchover",
    ),
    free(
        SettingScope::Services,
        "monitor",
        "#@ monitor 10s",
        "interval between health checks; `off` disables monitoring",
    ),
    free(
        SettingScope::Services,
        "timeout",
        "#@ timeout start=60s stop=60s monitor=20s",
        "timeouts for starting, stopping and checking a service; timeouts in an OCF agent's metadata take \
         precedence",
    ),
    free(
        SettingScope::Services,
        "retries",
        "#@ retries 3/10m",
        "restart a failed service this many times within this period, then fail over; `0/10m` fails over at the \
         first failure",
    ),
    free(
        SettingScope::Services,
        "stop-fail",
        "#@ stop-fail block",
        "what happens if a resource fails to stop. `block` prevents its group from starting on any node. `ignore` \
         treats the resource as stopped, which can corrupt a shared disk",
    ),
    free(
        SettingScope::Group,
        "name",
        "#@ name=web",
        "the group's name in status output and commands",
    ),
    free(
        SettingScope::Group,
        "nodes",
        "#@ nodes=alpha,beta",
        "the nodes that may run the group, in order of preference, starting with the node named on the group's \
         line (default: all nodes, in the order of ha.cf)",
    ),
    free(
        SettingScope::Group,
        "retries",
        "#@ retries=2/5m",
        "how many times a failed service of this group is restarted within this period before the group fails \
         over; overrides `#@ retries` in ha.cf",
    ),
    free(
        SettingScope::Group,
        "warm",
        "#@ warm=yes",
        "keep the group's services running on every node and move only the address; use `NAME: warm=yes` for a \
         single service",
    ),
    free(
        SettingScope::Group,
        "follow",
        "#@ follow=http://127.0.0.1:8008/primary",
        "run the group on the node where this URL returns 200, such as the Patroni leader. With \
         `follow=cmd=/PATH`, a program decides instead: it must exit with 0 on the leader, and with 1 on the other \
         nodes",
    ),
    free(
        SettingScope::Group,
        "needs",
        "#@ needs=proc=haproxy every=2s fall=2",
        "run the group only on a node where this check passes. A failure moves the group, but restarts no service. \
         Takes the same checks as `check=`, except `unit`, and `link=INTERFACE`. \
         Options on the same line: `every=` (interval, default \
         1s), `timeout=` (default 5s), `fall=` and `rise=` (failures or successes in a row that change the result, \
         default 1), `expect=`, `invert=`, `on=` (nodes), and for a program `args=`, `user=` and `fail-on=`",
    ),
    free(
        SettingScope::Group,
        "prefers",
        "#@ prefers=tcp://127.0.0.1:6443",
        "run the group on a node where the fewest of these checks fail. Unlike with `needs=`, the group stays up \
         if they fail on every node. The syntax is that of `needs=`. With `weight=N`, a failure counts N times",
    ),
    free(
        SettingScope::Group,
        "priorities",
        "#@ priorities=110,100",
        "the priority of each node, starting with the home node. Failing `prefers=` checks subtract their weights, \
         and move the group only if another node then has a higher priority (default: all equal)",
    ),
    free(
        SettingScope::Group,
        "hook",
        "#@ hook=/etc/ha.d/hooks/web",
        "run this program when the daemon starts, and whenever the group's state on this node changes. Its \
         arguments are the group's name and `active`, `standby`, `fault` or `stop`. If the program fails, the \
         group does not move. Options on the same line: `when=` (states), `args=`, `user=` and `on=` (nodes)",
    ),
    free(
        SettingScope::Group,
        "route",
        "#@ route=hetzner token=@/etc/ha.d/hetzner.token",
        "how clients find the active node where no address moves by ARP: `rfc2136`, `cloudflare`, `hetzner`, \
         `balancer`, `bgp` or `cmd=/PATH`. Needs a witness. Options on the same line: `record=`, `public=`, `ttl=`, \
         `server=`, `key=`, `token=`, `api=`, `session=`, `ports=` and `every=`",
    ),
    free(
        SettingScope::Resource,
        "monitor",
        "#@ apache2: monitor=15s",
        "interval between health checks of this resource, or `off`",
    ),
    free(
        SettingScope::Resource,
        "timeout",
        "#@ apache2: timeout=10s",
        "timeout for one health check",
    ),
    free(
        SettingScope::Resource,
        "start",
        "#@ apache2: start=90s",
        "how long the resource may take to start. It then has the same time again to pass its first health check",
    ),
    free(
        SettingScope::Resource,
        "stop",
        "#@ apache2: stop=90s",
        "timeout for stopping the resource",
    ),
    free(
        SettingScope::Resource,
        "retries",
        "#@ apache2: retries=2/5m",
        "how many restarts are allowed within this period before a failover; the limit applies to the resource's \
         whole group",
    ),
    free(
        SettingScope::Resource,
        "check",
        "#@ apache2: check=http://192.168.1.236/health",
        "the resource's health check, which counts from the first start. `http://HOST[:PORT]/PATH` must not return \
         5xx. `https://HOST[:PORT]/` must respond with TLS. `tcp://HOST:PORT` must accept a connection. `unit` \
         checks only the status of the process, unit or script. `proc=NAME` or `proc=/PATH` must be running. \
         `cmd=/PATH` must exit with 0 and be writable only by root",
    ),
    free(
        SettingScope::Resource,
        "expect",
        "#@ apache2: expect=200",
        "the HTTP status that the health check must return, or text that the response must contain",
    ),
    free(
        SettingScope::Resource,
        "config-test",
        "#@ apache2: config-test=/etc/ha.d/test-shop",
        "a program that tests the resource's configuration without starting it. Every node runs it regularly, and \
         is ready only if it exits with 0. It must be writable only by root",
    ),
    free(
        SettingScope::Resource,
        "stop-fail",
        "#@ apache2: stop-fail=block",
        "if this resource fails to stop, `block` keeps its group from starting on any node, and `ignore` treats it \
         as stopped; overrides `#@ stop-fail` in ha.cf",
    ),
    free(
        SettingScope::Resource,
        "warm",
        "#@ apache2: warm=yes",
        "keep this service running on every node, so that a failover need not start it; not available for \
         addresses or `MailTo`",
    ),
    free(
        SettingScope::Resource,
        "alone",
        "#@ drbd: alone=yes",
        "let this replicated disk or database accept writes while the peer is unreachable, even without a witness \
         or fence device. If both nodes are in fact running, committed writes can be lost",
    ),
    free(
        SettingScope::Resource,
        "changed",
        "#@ mirror: changed=/etc/ha.d/hooks/reload",
        "run this program on the standby after the mirror has changed files there, for example to reload a service",
    ),
    free(
        SettingScope::Resource,
        "exclude",
        "#@ mirror: exclude=*.tmp,/var/www/cache/*",
        "neither copy nor delete these names and paths",
    ),
    free(
        SettingScope::Resource,
        "numeric-ids",
        "#@ mirror: numeric-ids=yes",
        "keep the user and group IDs of a mirror or volume as they are, as containers need (default: go by their names)",
    ),
    free(
        SettingScope::Resource,
        "keep",
        "#@ mirror: keep=20G",
        "the space for old versions on the standby (default: as much as stays free on their disk)",
    ),
    free(
        SettingScope::Resource,
        "device",
        "#@ volume: device=/dev/sdb",
        "the disk, partition or logical volume that holds a volume; add `,NODE=PATH` for a node that has another",
    ),
    free(
        SettingScope::Resource,
        "sync",
        "#@ volume: sync=/var/www,/srv/mail",
        "directories on the volume in which every write waits for both nodes",
    ),
    free(
        SettingScope::Resource,
        "buffered",
        "#@ volume: buffered=/var/lib/mysql",
        "directories on the volume whose programs sync their own writes, as database servers do",
    ),
    free(
        SettingScope::Resource,
        "port",
        "#@ volume: port=7789",
        "the UDP port of a volume's encrypted tunnel (default 7788)",
    ),
    free(
        SettingScope::Resource,
        "shared",
        "#@ compose: shared=shop_media,/mnt/san",
        "these volumes and bind mounts have the same data on all nodes",
    ),
    free(
        SettingScope::Resource,
        "disposable",
        "#@ compose: disposable=shop_cache",
        "a failover may leave the data of these volumes and bind mounts behind",
    ),
    free(
        SettingScope::Resource,
        "restart-unhealthy",
        "#@ compose: restart-unhealthy=yes",
        "restart a container whose own health check fails (default: only degrade the status)",
    ),
    free(
        SettingScope::Authkeys,
        "accept",
        "#@ accept 1",
        "during a key change, accept heartbeats signed with this key even though it is weaker than the signing key",
    ),
    free(
        SettingScope::Authkeys,
        "next",
        "#@ next 2",
        "the new key of a rotation in progress; `systole keys rotate` adds and removes this line",
    ),
];
