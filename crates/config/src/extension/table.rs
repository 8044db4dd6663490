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
    EXTENSIONS.iter().find(|setting| setting.scope == scope && setting.name == name)
}

/// Returns the names of all settings in a context.
pub(crate) fn names(scope: SettingScope) -> impl Iterator<Item = &'static str> + Clone {
    EXTENSIONS.iter().filter(move |setting| setting.scope == scope).map(|setting| setting.name)
}

const fn ha_cf(
    name: &'static str,
    values: &'static [&'static str],
    example: &'static str,
    text: &'static str,
) -> Extension {
    Extension { scope: SettingScope::HaCf, name, values, example, text }
}
const fn free(scope: SettingScope, name: &'static str, example: &'static str, text: &'static str) -> Extension {
    Extension { scope, name, values: &[], example, text }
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
        "fast failure detection: declare a node dead before `deadtime` if it stops answering host probes, if a \
         direct link to it loses carrier and it answers nothing, if it has lost its service addresses, or if a \
         week of punctual heartbeats shows that a shorter timeout is safe; `off` disables this, and a duration \
         sets the minimum timeout",
    ),
    ha_cf(
        "outside",
        &["on", "off"],
        "#@ outside on",
        "if heartbeats fail only on a group's network, probe the router and neighbours there, and move the \
         group to the node that still reaches them; `ping` lines take precedence",
    ),
    ha_cf(
        "probe",
        &["on", "off", "warn"],
        "#@ probe on",
        "before failing over from an unreachable node, check by ARP probe that the service address is free; \
         `warn` only logs a conflict",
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
        "let `systole apply` on any node replace this node's ha.cf and haresources, which gives root access to \
         anyone who has the key; needs a `sealed` key; the default is `deny`",
    ),
    ha_cf("ping", &["gateway"], "#@ ping gateway", "use the default gateway as a ping node"),
    free(
        SettingScope::HaCf,
        "witness",
        "#@ witness ssh:ha@nas/ha",
        "add a third vote to a two-node cluster, so that a partition does not cause a split brain; the witness \
         is a host (`pi`, `pi 10.1.0.9`), a directory (`ssh:USER@HOST/DIRECTORY`, `dir:/DIRECTORY`), an S3 \
         bucket (`s3:https://HOST/BUCKET/PREFIX`) or etcd (`etcd:https://HOST,HOST,HOST/PREFIX`)",
    ),
    free(
        SettingScope::HaCf,
        "fence",
        "#@ fence alpha http off=http://plug/off is=http://plug/state expect=OFF",
        "a fence device that powers off the named node before failover: `http`, or an agent from fence-agents \
         with its `NAME=VALUE` options",
    ),
    free(
        SettingScope::HaCf,
        "web",
        "#@ web 192.168.1.1:6940 192.168.1.2:6940",
        "serve the status page on these addresses, from an unprivileged process; with only a port, or no value, \
         it listens on localhost",
    ),
    free(
        SettingScope::HaCf,
        "notify",
        "#@ notify ops@example.org https://chat.example.org/hook",
        "send notifications to these email addresses and webhooks; the chat service is detected from the URL, \
         or can be named: `ntfy=https://...`",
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
        "what happens if a resource fails to stop: `block` prevents its group from starting on any node; \
         `ignore` treats it as stopped, which can corrupt a shared disk",
    ),
    free(SettingScope::Group, "name", "#@ name=web", "the group's name in status output and commands"),
    free(
        SettingScope::Group,
        "nodes",
        "#@ nodes=alpha,beta",
        "the nodes that may run the group, in order of preference, with the home node first (default: all \
         nodes, in the order of ha.cf)",
    ),
    free(SettingScope::Group, "retries", "#@ retries=2/5m", "override `#@ retries` of ha.cf for this group"),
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
        "run the group on the node where this URL returns 200, such as the Patroni leader; with `cmd=/PATH`, on \
         the node where the program exits with 0 (1 means not here)",
    ),
    free(
        SettingScope::Group,
        "needs",
        "#@ needs=proc=haproxy every=2s fall=2",
        "run the group only on a node where this check passes, and restart nothing; the kinds are those of \
         `check=`, except `unit`; options on the same line: `every=` (default 1s), `timeout=` (5s), `fall=` and \
         `rise=` (consecutive results that change the state, 1), and `expect=`",
    ),
    free(
        SettingScope::Group,
        "prefers",
        "#@ prefers=tcp://127.0.0.1:6443",
        "like `needs=`, but the group runs on a node with the fewest failing checks, and so stays up if they fail \
         everywhere",
    ),
    free(
        SettingScope::Group,
        "hook",
        "#@ hook=/etc/ha.d/hooks/web",
        "call this program with the group's name and `active`, `standby`, `fault` or `stop`, at the daemon's \
         start and after each change on this node; a failure moves nothing",
    ),
    free(
        SettingScope::Resource,
        "monitor",
        "#@ apache2: monitor=15s",
        "interval between health checks of this resource, or `off`",
    ),
    free(SettingScope::Resource, "timeout", "#@ apache2: timeout=10s", "timeout for one health check"),
    free(
        SettingScope::Resource,
        "start",
        "#@ apache2: start=90s",
        "timeout for starting the resource, and again for its first successful health check",
    ),
    free(SettingScope::Resource, "stop", "#@ apache2: stop=90s", "timeout for stopping the resource"),
    free(
        SettingScope::Resource,
        "retries",
        "#@ apache2: retries=2/5m",
        "restart limit, which applies to the resource's whole group",
    ),
    free(
        SettingScope::Resource,
        "check",
        "#@ apache2: check=http://192.168.1.236/health",
        "the health check, enforced from the first start: `http://HOST[:PORT]/PATH` must not return 5xx; \
         `https://HOST[:PORT]/` must respond with TLS; `tcp://HOST:PORT` must accept a connection; `unit` \
         checks only the process, unit or script status; `proc=NAME` or `proc=/PATH` must be running; \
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
        "stop-fail",
        "#@ apache2: stop-fail=block",
        "override `#@ stop-fail` of ha.cf for this resource",
    ),
    free(
        SettingScope::Resource,
        "warm",
        "#@ apache2: warm=yes",
        "keep this service running on every node; addresses and `MailTo` always move",
    ),
    free(
        SettingScope::Resource,
        "alone",
        "#@ drbd: alone=yes",
        "let this replica run standalone when the peer is unreachable, even without a witness or fence device; \
         a partition can then lose committed writes",
    ),
    free(
        SettingScope::Resource,
        "changed",
        "#@ mirror: changed=/etc/ha.d/hooks/reload",
        "run this program on the standby after the mirror has changed files there, for example to reload a service",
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
