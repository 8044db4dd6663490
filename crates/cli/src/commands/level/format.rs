//! The text and the JSON of a protection level, which `check` and `rehearse` share.

use serde_json::{Value, json};
use std::fmt::Write as _;
use systole_config::level::{LevelProposal, LevelSummary};
use systole_protocol::text::clean;

const WITNESS: &str = "`#@ witness NAME` for a third host, or `#@ witness ssh:USER@HOST/DIRECTORY` for a directory on a NAS";

/// Describes the protection level, the risk that limits it, and how to raise it.
pub fn text(level: &LevelSummary, proposal: Option<&LevelProposal>) -> String {
    let mut text = format!("Protection level {} of 4: {}.\n", level.number, level.means);
    let because = clean(&level.because, 1000);
    let _ = match level.number {
        4 => Ok(()),
        2.. => writeln!(text, "Limit: {because}."),
        _ => writeln!(text, "Risk: {because}."),
    };
    if level.lacks_witness {
        let _ = writeln!(
            text,
            "A witness (a tie-breaking third vote) prevents a split brain when the nodes lose contact. Add \
                 one line to ha.cf: {WITNESS}."
        );
    }
    match proposal {
        Some(proposal) => text.push_str(&raise(proposal)),
        None if level.number == 1 && !level.lacks_witness => text.push_str(
            "This version has no setting that raises the protection level for this cluster.\n",
        ),
        None => {}
    }
    text
}

/// Formats a proposal for raising the protection level as an instruction to the operator.
fn raise(
    LevelProposal {
        line,
        expire,
        level,
    }: &LevelProposal,
) -> String {
    let second = |line| {
        format!(
            "add a second network between the nodes (a separate cable or your provider's private network, with \
             `{line}` in ha.cf on all nodes)"
        )
    };
    let local_link = line.as_ref().map(second);
    let expire = expire.then(|| {
        "let the service addresses expire when the daemon dies or hangs (`#@ expire on` in ha.cf, the default)"
            .to_owned()
    });
    let both: Vec<String> = expire.into_iter().chain(local_link).collect();
    format!(
        "To raise it: {}. That gives level {level}.\n",
        both.join(", and ")
    )
}

/// Renders the protection level for programs.
pub fn json(level: &LevelSummary, proposal: Option<&LevelProposal>) -> Value {
    json!({
        "number": level.number,
        "means": level.means,
        "fault": level.fault,
        "because": level.because,
        "lacks_witness": level.lacks_witness,
        "raise": proposal.map(|p| json!({"line": p.line, "expire": p.expire, "level": p.level})),
    })
}
