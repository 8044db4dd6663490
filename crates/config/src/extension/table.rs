//! The one table of all `#@` words: it drives parsing, suggestions and the manual.
//! Not here: what the values mean (extension.rs, services.rs, watching.rs).

/// Where a word may stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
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

/// One word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extension {
    pub place: Place,
    pub name: &'static str,
    /// Words that are its values; none where they have a form of their own.
    pub values: &'static [&'static str],
    /// A line that is right.
    pub example: &'static str,
    /// What it does; for the manual.
    pub text: &'static str,
}

/// That word at that place.
pub(crate) fn find(place: Place, name: &str) -> Option<&'static Extension> {
    EXTENSIONS.iter().find(|word| word.place == place && word.name == name)
}

/// All names at that place.
pub(crate) fn names(place: Place) -> impl Iterator<Item = &'static str> + Clone {
    EXTENSIONS.iter().filter(move |word| word.place == place).map(|word| word.name)
}

const fn ha_cf(
    name: &'static str,
    values: &'static [&'static str],
    example: &'static str,
    text: &'static str,
) -> Extension {
    Extension { place: Place::HaCf, name, values, example, text }
}
const fn free(place: Place, name: &'static str, example: &'static str, text: &'static str) -> Extension {
    Extension { place, name, values: &[], example, text }
}

/// All of them, in the order in which the manual tells them.
pub const EXTENSIONS: &[Extension] = &[
    ha_cf(
        "profile",
        &["tutorial", "default", "fast", "fastest"],
        "#@ profile default",
        "keepalive, warntime, deadtime and initdead that go together; a line with a time of its own goes before it",
    ),
    ha_cf(
        "fastdead",
        &["off", "auto"],
        "#@ fastdead auto",
        "a dead node may count as dead before `deadtime` where its pulse stopped or a cable to it went dead and nothing of it answers, where its machine has lost the service addresses, or where a quiet week says that this is safe; `off`: never; a time: no sooner than that",
    ),
    ha_cf(
        "outside",
        &["on", "off"],
        "#@ outside on",
        "where the nodes hear each other, but not on the network of a group, the router and neighbours there are asked whom they still see, and the group goes to that node; `ping` lines go before it",
    ),
    ha_cf(
        "probe",
        &["on", "off", "warn"],
        "#@ probe on",
        "before a takeover because of silence the network is asked whether a machine still has the address; `warn`: the answer is only told",
    ),
    ha_cf(
        "expire",
        &["on", "off"],
        "#@ expire on",
        "service addresses have a lifetime, so that the kernel removes those of a daemon that hangs or was killed",
    ),
    ha_cf(
        "ping",
        &["gateway"],
        "#@ ping gateway",
        "the router of the default route is a ping node, whatever its address",
    ),
    free(
        Place::HaCf,
        "witness",
        "#@ witness ssh:ha@nas/ha",
        "the third voice of a pair, so that no split makes two owners: a machine (`pi`, `pi 10.1.0.9`), or a folder (`ssh:USER@HOST/FOLDER`, `dir:/FOLDER`, `s3:https://HOST/BUCKET/FOLDER`), or etcd (`etcd:https://HOST,HOST,HOST/PREFIX`)",
    ),
    free(
        Place::HaCf,
        "fence",
        "#@ fence alpha http off=http://plug/off is=http://plug/state expect=OFF",
        "a device that switches this node off before its groups are taken: `http`, or an agent of fence-agents with its `NAME=VALUE`",
    ),
    free(
        Place::HaCf,
        "web",
        "#@ web 192.168.1.1:6940 192.168.1.2:6940",
        "the page for browsers is served there, by a process without rights; a port alone, or nothing: for this machine only",
    ),
    free(
        Place::HaCf,
        "notify",
        "#@ notify ops@example.org https://chat.example.org/hook",
        "mail addresses and web hooks that get the notices; chat services are known by their address, or named: `ntfy=https://...`",
    ),
    free(Place::Services, "monitor", "#@ monitor 10s", "how often services are asked; `off`: nothing is watched"),
    free(
        Place::Services,
        "timeout",
        "#@ timeout start=60s stop=60s monitor=20s",
        "how long a start, a stop and a check may take; what an OCF agent says of itself goes before it",
    ),
    free(
        Place::Services,
        "retries",
        "#@ retries 3/10m",
        "this many restarts within that time, then the group moves; `0/10m`: the first failure moves it",
    ),
    free(
        Place::Services,
        "stop-fail",
        "#@ stop-fail block",
        "what cannot be stopped blocks its group on all nodes; `ignore`: it counts as stopped, which destroys data on a shared disk",
    ),
    free(Place::Group, "name", "#@ name=web", "a name for people, by which commands know the group too"),
    free(
        Place::Group,
        "nodes",
        "#@ nodes=alpha,beta",
        "where the group may run, best first, its home before all; otherwise all nodes in the order of ha.cf",
    ),
    free(Place::Group, "retries", "#@ retries=2/5m", "as in ha.cf, for this group"),
    free(
        Place::Group,
        "warm",
        "#@ warm=yes",
        "its services run on every node, and only the address moves; `NAME: warm=yes` is for one of them",
    ),
    free(
        Place::Group,
        "follow",
        "#@ follow=http://127.0.0.1:8008/primary",
        "the group runs where that page answers 200, as on the leader of Patroni; `cmd=/PATH`: where that program ends with 0, and not where it ends with 1",
    ),
    free(Place::Resource, "monitor", "#@ apache2: monitor=15s", "how often it is asked, or `off`"),
    free(Place::Resource, "timeout", "#@ apache2: timeout=10s", "how long a check may take"),
    free(
        Place::Resource,
        "start",
        "#@ apache2: start=90s",
        "how long its start may take, and then its first good answer",
    ),
    free(Place::Resource, "stop", "#@ apache2: stop=90s", "how long its stop may take"),
    free(Place::Resource, "retries", "#@ apache2: retries=2/5m", "counts for its whole group"),
    free(
        Place::Resource,
        "check",
        "#@ apache2: check=http://192.168.1.236/health",
        "what is asked, and counts from the first moment: `http://HOST[:PORT]/PATH` a page, which must not answer 5xx; `https://HOST[:PORT]/` somebody speaks TLS there; `tcp://HOST:PORT` somebody accepts; `unit` its process, unit or script alone; `proc=NAME` or `proc=/PATH` such a process lives; `cmd=/PATH` that program ends with 0, and only root can change it",
    ),
    free(
        Place::Resource,
        "expect",
        "#@ apache2: expect=200",
        "the status that the page must have, or a word that must stand in it",
    ),
    free(Place::Resource, "stop-fail", "#@ apache2: stop-fail=block", "as in ha.cf"),
    free(Place::Resource, "warm", "#@ apache2: warm=yes", "it runs on every node; addresses and mail always move"),
    free(
        Place::Resource,
        "alone",
        "#@ drbd: alone=yes",
        "without witness and fence this copy goes on alone when the other node is silent; a split then loses confirmed writes",
    ),
    free(
        Place::Authkeys,
        "accept",
        "#@ accept 1",
        "frames with this key are believed although a stronger one signs, while a pair changes its keys",
    ),
    free(
        Place::Authkeys,
        "next",
        "#@ next 2",
        "`systole keys rotate` is changing to this key, and takes the line out at the end",
    ),
];
