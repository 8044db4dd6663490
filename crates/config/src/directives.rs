//! The one table of all directives of ha.cf: it drives parsing, suggestions, docs/reference.md and the man page ha.cf(5).
//! Not here: what is done with the values (ha_cf.rs); the `#@` words (extension/table.rs).

/// How the values of a directive are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// One or more node names.
    Nodes,
    /// A time.
    Time,
    /// One or more network interfaces.
    Devices,
    /// `dev group port ttl loop`.
    Mcast,
    /// The same for IPv6.
    Mcast6,
    /// `dev host`.
    Ucast,
    /// The same for IPv6.
    Ucast6,
    /// One or more paths of serial ports.
    Ttys,
    /// A speed of a serial line.
    Baud,
    /// A UDP port.
    Port,
    /// `on`, `off` or `legacy`.
    Failback,
    /// A boolean that stands for `auto_failback`.
    NiceFailback,
    /// An absolute path.
    Path,
    /// A syslog facility or `none`.
    Facility,
    /// A whole number from 0 to this.
    Number(u32),
    /// true/on/yes/y/1 or false/off/no/n/0.
    Boolean,
    /// `NAME=VALUE`.
    Environment,
    /// Only these words are acceptable.
    Only(&'static [&'static str]),
    /// One or more hosts that answer pings.
    Pings,
    /// `name host...`: one ping node.
    PingGroup,
    /// The rest of the line, whatever it is.
    Line,
}

/// What happens to a directive here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It does what the text says; the default stands in it.
    Works(&'static str),
    /// Read and ignored; nothing is lost by that. The text says why.
    Needless(&'static str),
    /// Read and ignored, and something that the owner wanted is missing. The text says what.
    Missing(&'static str),
    /// Refused. The text says what to write instead.
    Refused(&'static str),
}

/// One directive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Directive {
    pub name: &'static str,
    pub form: Form,
    pub effect: Effect,
    /// A line that is right.
    pub example: &'static str,
}

impl Directive {
    /// A second line of it adds to the first instead of replacing it.
    pub fn adds_up(&self) -> bool {
        use Form::*;
        matches!(
            self.form,
            Nodes | Devices | Mcast | Mcast6 | Ucast | Ucast6 | Ttys | Environment | Pings | PingGroup | Line
        )
    }

    /// What becomes of it, in the words of the table.
    pub fn text(&self) -> &'static str {
        match self.effect {
            Effect::Works(text) | Effect::Needless(text) | Effect::Missing(text) | Effect::Refused(text) => text,
        }
    }

    /// Its line names a device that switches nodes off, and may hold a password.
    pub fn fences(&self) -> bool {
        self.name.starts_with("stonith")
    }
}

/// Finds a directive by its exact name; case matters, as in Heartbeat.
pub fn directive(name: &str) -> Option<&'static Directive> {
    DIRECTIVES.iter().find(|d| d.name == name)
}

const fn works(name: &'static str, form: Form, example: &'static str, what: &'static str) -> Directive {
    Directive { name, form, effect: Effect::Works(what), example }
}
const fn needless(name: &'static str, form: Form, example: &'static str, why: &'static str) -> Directive {
    Directive { name, form, effect: Effect::Needless(why), example }
}
const fn missing(name: &'static str, form: Form, example: &'static str, what: &'static str) -> Directive {
    Directive { name, form, effect: Effect::Missing(what), example }
}
const fn refused(name: &'static str, form: Form, example: &'static str, instead: &'static str) -> Directive {
    Directive { name, form, effect: Effect::Refused(instead), example }
}

const PACEMAKER: &str = "it belongs to Pacemaker, which is not used with haresources";
const COMPRESSION: &str = "messages are small and are sent as they are";
const LOGD: &str = "logs are written without a log daemon in between";
const CORES: &str = "core dumps are left to the system (coredumpctl, /proc/sys/kernel/core_pattern)";
const OFF: &[&str] = &["off", "no", "false", "n", "0"];

/// All of them, in the order in which a manual would tell them.
pub const DIRECTIVES: &[Directive] = &[
    works("node", Form::Nodes, "node alpha beta", "the nodes of the cluster, as `uname -n` names them"),
    works("keepalive", Form::Time, "keepalive 2", "time between two beats; 1 s without the line"),
    works(
        "warntime",
        Form::Time,
        "warntime 6",
        "a beat that is this late is told in the log; half of `deadtime` without the line",
    ),
    works(
        "deadtime",
        Form::Time,
        "deadtime 10",
        "a node counts as dead after this silence on all links together; 30 s without the line",
    ),
    works(
        "initdead",
        Form::Time,
        "initdead 60",
        "the same for a node that was not heard since this one started, and may still be booting; without the line `deadtime` or twice that, for short ones 12 s",
    ),
    works(
        "auto_failback",
        Form::Failback,
        "auto_failback on",
        "`on`: a group goes home when its home has been well for a whole `deadtime`; `off`: it stays where it is; `legacy`, also without the line: as `on`, but beside a Heartbeat neither `hb_standby` nor `hb_takeover` works",
    ),
    works(
        "nice_failback",
        Form::NiceFailback,
        "auto_failback off",
        "an old name: `nice_failback on` is `auto_failback off`",
    ),
    works("udpport", Form::Port, "udpport 694", "port of the links below this line; 694 without it"),
    works("bcast", Form::Devices, "bcast eth0", "beats by broadcast on these interfaces"),
    works("udp", Form::Devices, "bcast eth0", "an old name of `bcast`"),
    works(
        "mcast",
        Form::Mcast,
        "mcast eth0 225.0.0.1 694 1 0",
        "beats by multicast: interface, group, port, hops, and 1 to hear oneself",
    ),
    works("mcast6", Form::Mcast6, "mcast6 eth0 ff02::694 694 1 0", "the same over IPv6"),
    works(
        "ucast",
        Form::Ucast,
        "ucast eth0 192.168.1.2",
        "beats to one address; the line that names an address of this machine is passed over, so all nodes can have the same lines",
    ),
    works("ucast6", Form::Ucast6, "ucast6 eth0 fd00::2", "the same over IPv6"),
    works(
        "baud",
        Form::Baud,
        "baud 19200",
        "speed of the serial lines below this line, 9600 to 460800; 19200 without it",
    ),
    works("serial", Form::Ttys, "serial /dev/ttyS0", "beats over serial ports"),
    works("logfile", Form::Path, "logfile /var/log/ha-log", "the log goes to this file"),
    works("debugfile", Form::Path, "debugfile /var/log/ha-debug", "the same, with lines that only developers need"),
    works(
        "logfacility",
        Form::Facility,
        "logfacility local0",
        "the log goes to syslog with this facility, or `none`; `daemon` where no line names a log",
    ),
    works("debug", Form::Number(255), "debug 0", "above 0 the log tells more"),
    works("watchdog", Form::Path, "watchdog /dev/watchdog", "a device that restarts a machine which hangs"),
    works(
        "realtime",
        Form::Boolean,
        "realtime on",
        "heart runs in the real-time class and locks its memory, so that beats are punctual; `on` without the line",
    ),
    works("rtprio", Form::Number(99), "rtprio 50", "its priority, 1 to 99; 10 without the line"),
    works("env", Form::Environment, "env NAME=VALUE", "scripts find it as `HA_NAME`"),
    works(
        "deadping",
        Form::Time,
        "deadping 10",
        "a ping node counts as dead after this silence; `deadtime` without the line",
    ),
    works(
        "ping",
        Form::Pings,
        "ping 192.168.1.1",
        "hosts outside the cluster that are pinged with each beat: the node that reaches more of them gets the groups; IPv4 only",
    ),
    works(
        "ping_group",
        Form::PingGroup,
        "ping_group gw 192.168.1.1 192.168.1.2",
        "several hosts that count as one ping node: a name, then the hosts, of which one has to answer",
    ),
    works(
        "stonith",
        Form::Line,
        "stonith baytech /etc/ha.d/baytech",
        "a plugin of cluster-glue and the file with its parameters: it resets a silent node before its groups are taken",
    ),
    works(
        "stonith_host",
        Form::Line,
        "stonith_host * rps10 /dev/ttyS1 alpha 0",
        "the same with the parameters in the line; only the host that is named uses it, with `*` every host",
    ),
    missing(
        "respawn",
        Form::Line,
        "respawn root /usr/local/bin/helper",
        "no helper programs are started; give this one to the init system",
    ),
    missing(
        "failfast",
        Form::Line,
        "failfast root /usr/local/bin/helper",
        "no helper programs are started, and no machine is rebooted when one ends",
    ),
    missing("quorum_server", Form::Line, "quorum_server arbiter", "no quorum server is asked"),
    refused(
        "hbaping",
        Form::Line,
        "",
        "this kind of link is not built, here as in Heartbeat; use bcast, mcast, ucast or serial",
    ),
    refused("normalpoll", Form::Line, "", "this was never compiled into Heartbeat; take the line out"),
    refused(
        "crm",
        Form::Only(OFF),
        "crm off",
        "resources are run from haresources; write `crm off`, or use Pacemaker with corosync",
    ),
    refused(
        "pacemaker",
        Form::Only(OFF),
        "pacemaker off",
        "resources are run from haresources; write `pacemaker off`, or use Pacemaker with corosync",
    ),
    refused(
        "autojoin",
        Form::Only(&["none"]),
        "autojoin none",
        "nodes join only by a `node` line; write `autojoin none` and a `node` line for each",
    ),
    needless("use_logd", Form::Boolean, "use_logd off", LOGD),
    needless("conn_logd_time", Form::Time, "conn_logd_time 60", LOGD),
    needless("syslogmsgfmt", Form::Boolean, "syslogmsgfmt on", "log files always have the format of syslog"),
    needless(
        "log_badpack",
        Form::Boolean,
        "log_badpack on",
        "refused frames are always counted, and logged at a bounded rate",
    ),
    needless(
        "apiauth",
        Form::Line,
        "apiauth cl_status uid=hacluster",
        "the control socket belongs to root and the group haclient",
    ),
    needless("msgfmt", Form::Only(&["classic", "netstring"]), "msgfmt netstring", "both forms are understood always"),
    needless("compression", Form::Only(&["zlib", "bz2"]), "compression zlib", COMPRESSION),
    needless("compression_threshold", Form::Number(u32::MAX), "compression_threshold 2", COMPRESSION),
    needless("traditional_compression", Form::Boolean, "traditional_compression off", COMPRESSION),
    needless(
        "max_rexmit_delay",
        Form::Number(u32::MAX),
        "max_rexmit_delay 250",
        "lost messages are asked for at once; each beat carries the whole state",
    ),
    needless(
        "hbgenmethod",
        Form::Only(&["file", "time"]),
        "hbgenmethod file",
        "generations are kept in a file and grow even when that or the clock is lost",
    ),
    needless(
        "uuidfrom",
        Form::Only(&["file", "nodename"]),
        "uuidfrom file",
        "the identity is kept in the state directory",
    ),
    needless("memreserve", Form::Number(u32::MAX), "memreserve 6500", "memory is taken and locked at the start"),
    needless("coredumps", Form::Boolean, "coredumps on", CORES),
    needless("coreroot", Form::Path, "coreroot /var/lib/heartbeat/cores", CORES),
    needless("cluster", Form::Line, "cluster linux-ha", "it is a name without a use, here as in Heartbeat"),
    needless("hopfudge", Form::Number(255), "hopfudge 1", "frames are not passed on from node to node"),
    needless(
        "use_apphbd",
        Form::Boolean,
        "use_apphbd off",
        "there is no application heartbeat daemon to register with",
    ),
    needless("crm_daemon_dir", Form::Path, "crm_daemon_dir /usr/lib/pacemaker", PACEMAKER),
    needless("crmd_spawns_pengine", Form::Boolean, "crmd_spawns_pengine off", PACEMAKER),
    needless("record_config_changes", Form::Boolean, "record_config_changes on", PACEMAKER),
    needless("record_pengine_inputs", Form::Boolean, "record_pengine_inputs on", PACEMAKER),
    needless("enable_config_writes", Form::Boolean, "enable_config_writes on", PACEMAKER),
];
