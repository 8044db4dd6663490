//! Accounts for the lines that the conversion did not use.

use crate::report::{NoteKind, Outcome, Report};
use crate::syntax::{Directive, Document, Location, Remark};

#[derive(Debug, Clone, Copy)]
enum Treatment {
    /// Dropped without a change in failover behaviour.
    Needless,
    /// Dropped, with a note about the change.
    Differs,
    Refused,
}
use Treatment::{Differs, Needless, Refused};

/// Keywords and their treatment. A `*` at the start or end matches anything. The first matching row
/// counts.
const KEYWORDS: &[(&str, Treatment, &str)] = &[
    (
        "vrrp_instance vrrp_sync_group vrrp_script virtual_server virtual_ipaddress virtual_ipaddress_excluded \
         virtual_routes unicast_peer",
        Refused,
        "this block is in the wrong place. Check the braces above it.",
    ),
    (
        "use_vmac use_vmac_addr use_ipvlan",
        Refused,
        "Systole has no virtual MAC address. Remove the line if your clients accept gratuitous ARP.",
    ),
    (
        "static_ipaddress static_routes static_rules",
        Refused,
        "Systole does not manage static addresses, routes or rules. Move them to the node's network configuration.",
    ),
    (
        "track_file vrrp_track_file",
        Refused,
        "Systole does not track files. Use a vrrp_script that tests the file.",
    ),
    (
        "track_bfd bfd_instance",
        Refused,
        "Systole has no BFD. Remove this block. For faster failure detection, add `#@ profile fast` to ha.cf.",
    ),
    (
        "param_match quorum_max full_command",
        Refused,
        "Systole's process check lacks this option. Use a vrrp_script with pgrep.",
    ),
    (
        "net_namespace vrf",
        Refused,
        "remove the line, and run systoled itself in that namespace or VRF.",
    ),
    (
        "notify_fifo* vrrp_notify_fifo*",
        Refused,
        "replace the FIFO with a `notify` script.",
    ),
    (
        "notify_deleted notify_master_rx_lower_pri",
        Refused,
        "Systole has no such event. Remove the line.",
    ),
    (
        "startup_script shutdown_script",
        Refused,
        "run it from ExecStartPre= or ExecStopPost= of systoled.service.",
    ),
    (
        "no_accept",
        Refused,
        "remove the line, and block packets for the address in your firewall.",
    ),
    (
        "set_supplementary_groups",
        Refused,
        "remove the line, and write the script's group as `:GROUP`.",
    ),
    (
        "vrrp_strict strict_mode",
        Differs,
        "Systole does not block packets for the address, as strict mode can",
    ),
    (
        "preempt_delay",
        Differs,
        "There is no separate delay. A group fails back once its home (preferred) node has been healthy for the \
         heartbeat timeout (`deadtime` in ha.cf)",
    ),
    (
        "dont_track_primary",
        Differs,
        "Systole always tracks the interfaces of a group's addresses",
    ),
    (
        "*down_timer_adverts",
        Differs,
        "Set `deadtime` in ha.cf to tolerate more lost heartbeats",
    ),
    (
        "vrrp_startup_delay vrrp_delay_after_boot",
        Differs,
        "There is no fixed start-up delay. A starting node waits for its peer, at most for `initdead` in ha.cf",
    ),
    (
        "*garp_master_refresh",
        Differs,
        "Systole announces an address when it moves, and then once a minute",
    ),
    (
        "enable_snmp* enable_traps snmp_* enable_dbus dbus_*",
        Differs,
        "Systole has no SNMP or D-Bus interface; use its metrics or `systole status --json`",
    ),
    (
        "lvs_sync_daemon*",
        Differs,
        "To synchronise IPVS connections, use `ipvsadm --start-daemon`",
    ),
    (
        "authentication auth_*",
        Needless,
        "a new key in authkeys encrypts the heartbeats",
    ),
    (
        "virtual_router_id",
        Needless,
        "a group is identified by its first resource",
    ),
    (
        "router_id lvs_id",
        Needless,
        "a node is identified by its host name",
    ),
    (
        "init_fail",
        Needless,
        "a check must pass before the node takes the group",
    ),
    (
        "script_user",
        Needless,
        "no converted script uses this default",
    ),
    (
        "enable_script_security",
        Needless,
        "Systole always checks the permissions of programs that run as root",
    ),
    (
        "notification_email smtp_alert*",
        Needless,
        "keepalived sends failover mail only with smtp_alert, smtp_server and notification_email",
    ),
    (
        "notification_email_from smtp_* no_email_faults",
        Needless,
        "Systole uses the local mail server",
    ),
    (
        "garp_* gna_* vrrp_garp_* vrrp_gna_* vrrp_min_garp",
        Needless,
        "Systole times its own address announcements",
    ),
    (
        "*_src_ip mcast_dst_ip vrrp_mcast_group* unicast_ttl unicast_fault_no_peer *check_unicast_src",
        Needless,
        "heartbeats use the links in ha.cf",
    ),
    (
        "version vrrp_version native_ipv6 accept *_advert *_adverts *skip_check_adv_addr *_checksum v3_* vmac_* \
         *timer_expired* no_virtual_ipaddress log_unknown_vrids *notify_priority_changes",
        Needless,
        "specific to the VRRP protocol",
    ),
    (
        "debug default_interface dynamic_interfaces promote_secondaries linkbeat_* *_priority *_no_swap \
         *_cpu_affinity *_rttime *_bufs *_bufs_force vrrp_rx_* kernel_rx_buf_size vrrp_iptables vrrp_ipsets \
         nftables* process_names *process_name instance use_pid_dir child_wait_time umask reload_* include_check \
         lvs_* checker_* *_script_timeout",
        Needless,
        "tunes keepalived itself",
    ),
];

/// Reports every line of the document that is not yet in the report.
pub fn report(document: &Document, config_ids: &[&str], report: &mut Report) {
    for directive in &document.directives {
        match directive.keyword() {
            "global_defs" => report.converted(directive, "ha.cf"),
            "vrrp_script" | "vrrp_track_process" if report.outcome(directive).is_none() => {
                report.ineffective(
                    directive,
                    format!("No instance tracks the check {}.", directive.value()),
                );
            }
            _ => {}
        }
        visit(directive, None, report);
    }
    for (at, remark) in &document.remarks {
        report_remark(at, remark, config_ids, report);
    }
}

/// `unused_block` is the enclosing block that was left out as a whole, if any.
fn visit(directive: &Directive, unused_block: Option<&Directive>, report: &mut Report) {
    if report.outcome(directive).is_none() {
        let keyword = directive.keyword();
        let row = KEYWORDS
            .iter()
            .find(|(patterns, ..)| patterns.split(' ').any(|pattern| matches(pattern, keyword)));
        match (row, unused_block) {
            // A missing brace can hide addresses in a block that is dropped.
            (Some((_, Refused, reason)), _)
                if unused_block.is_none() || directive.block.is_some() =>
            {
                report.unsupported(directive, *reason)
            }
            (_, Some(block)) => report.dropped(
                directive,
                format!("with the block at line {}", block.location.line),
            ),
            (Some((_, Differs, reason)), _) => {
                report.dropped(directive, "Systole differs here; see below");
                report.note(
                    NoteKind::Difference,
                    &directive.location,
                    format!("{reason}."),
                );
            }
            (Some((.., reason)), _) => report.dropped(directive, *reason),
            (None, _) => {
                report.dropped(directive, "not a known keyword in this place");
                let text = format!(
                    "keepalived ignored `{keyword}`, which is not a known keyword in this place."
                );
                report.note(NoteKind::Assumption, &directive.location, text);
            }
        }
    }
    let is_used = report.outcome(directive) == Some(Outcome::Converted)
        || directive.keyword() == "vrrp_instance";
    for child in directive.children() {
        visit(
            child,
            unused_block.or((!is_used).then_some(directive)),
            report,
        );
    }
}

fn matches(pattern: &str, keyword: &str) -> bool {
    let text = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (true, true) => keyword.contains(text),
        (true, false) => keyword.ends_with(text),
        (false, true) => keyword.starts_with(text),
        (false, false) => keyword == text,
    }
}

fn report_remark(at: &Location, remark: &Remark, config_ids: &[&str], report: &mut Report) {
    use Outcome::{Converted, Dropped, Unsupported};
    match remark {
        Remark::Included { pattern, files } => {
            report.record_line(
                at,
                "include",
                if *files == 0 { Dropped } else { Converted },
                format!("files read: {files}"),
            );
            if *files == 0 {
                report.note(
                    NoteKind::Assumption,
                    at,
                    format!(
                        "{pattern} matches no file on this machine, so nothing was included. If it matches files on \
                     the node, copy them here and import again."
                    ),
                );
            } else if pattern.starts_with('/') {
                report.note(
                    NoteKind::Assumption,
                    at,
                    format!(
                        "{pattern} was read from this machine, and is taken to be the same on the node that uses \
                     this keepalived.conf."
                    ),
                );
            }
        }
        Remark::UnreadableInclude(error) => report.record_line(
            at,
            "include",
            Unsupported,
            format!("{error}. Supply the file, or remove the line."),
        ),
        Remark::Parameter { name } => {
            report.record_line(at, &format!("${name}"), Converted, "substituted")
        }
        Remark::Condition { config_id } if config_ids.contains(&config_id.as_str()) => report
            .record_line(
                at,
                &format!("@{config_id}"),
                Converted,
                "evaluated for each node",
            ),
        Remark::Condition { config_id } => report.record_line(
            at,
            &format!("@{config_id}"),
            Unsupported,
            "no node has this name. Use a node's short host name.",
        ),
        Remark::Repetition => report.record_line(
            at,
            "~SEQ or ~LST",
            Unsupported,
            "write out the repeated lines.",
        ),
        Remark::Template => report.record_line(
            at,
            "template code",
            Unsupported,
            "this file is a template. Import the finished keepalived.conf from a node instead.",
        ),
        Remark::UnmatchedBrace => report.note(
            NoteKind::Assumption,
            at,
            "A brace that belongs to no block is ignored.",
        ),
        Remark::UnclosedBlock => report.note(
            NoteKind::Assumption,
            at,
            "This block has no `}`, and ends with the file. Check that the file is complete.",
        ),
    }
}
