//! Answers `/owner`, by which a load balancer finds the node that serves.

use crate::commands::status::StatusReport;
use hyper::StatusCode;
use systole_protocol::resolve_group;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, GroupId};

/// Returns 200 if this node runs the named group or, without a name, any group.
pub(super) fn by_status(status_report: &StatusReport, query: &str) -> (StatusCode, String) {
    answer(status_report, query, |group| {
        group.here == ClaimState::Running
    })
}

/// Returns the text of a 200 response, if the daemon is restarting and has left the group running.
/// An earlier status supplies the names.
pub(super) fn during_restart(
    kept: &[GroupId],
    earlier: Option<&StatusReport>,
    query: &str,
) -> Option<String> {
    if kept.is_empty() {
        return None;
    }
    let Some(earlier) = earlier else {
        return named_group(query)
            .is_none()
            .then(|| "this node serves\n".to_owned());
    };
    let (status, message) = answer(earlier, query, |group| kept.contains(&group.group));
    (status == StatusCode::OK).then_some(message)
}

fn answer(
    status_report: &StatusReport,
    query: &str,
    runs: impl Fn(&GroupStatus) -> bool,
) -> (StatusCode, String) {
    let groups = &status_report.status.groups;
    let node = &status_report.status.node;
    let not_here = (
        StatusCode::SERVICE_UNAVAILABLE,
        format!("{node} does not have it\n"),
    );

    let Some(name) = named_group(query) else {
        if groups.iter().any(runs) {
            return (StatusCode::OK, format!("{node} serves\n"));
        }
        return not_here;
    };

    let keys: Vec<&str> = groups.iter().map(|group| group.key.as_str()).collect();
    let key = resolve_group(&name, &keys, &status_report.group_aliases);
    match groups.iter().find(|group| group.key == key) {
        None => (
            StatusCode::NOT_FOUND,
            format!("no group is called {key:?}\n"),
        ),
        Some(group) if runs(group) => (StatusCode::OK, format!("{node} has it\n")),
        Some(_) => not_here,
    }
}

fn named_group(query: &str) -> Option<String> {
    query
        .split('&')
        .find_map(|pair| pair.strip_prefix("group="))
        .map(unescaped)
}

/// Decodes percent escapes. Invalid escapes are left unchanged.
fn unescaped(text: &str) -> String {
    let mut out = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((byte, after)) = rest.split_first() {
        let hex = after
            .get(..2)
            .and_then(|two| std::str::from_utf8(two).ok())
            .and_then(|two| u8::from_str_radix(two, 16).ok());
        match (byte, hex) {
            (b'%', Some(meant)) => {
                out.push(meant);
                rest = after.get(2..).unwrap_or_default();
            }
            _ => {
                out.push(*byte);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}
