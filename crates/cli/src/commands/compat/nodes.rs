//! `hb_addnode`, `hb_delnode`, `hb_setweight` and `hb_setsite`, which refuse and explain what to do
//! instead. Membership comes only from ha.cf, because the number of nodes determines when a
//! failover is safe. In Heartbeat, adding a node at run time triggers a takeover of all resources.

use anyhow::{anyhow, bail};
use std::process::ExitCode;
use systole_protocol::text::clean;
use systole_types::NodeName;

/// The steps that follow an edit of ha.cf.
const THEN: &str = "on every node, run `systole check`, and restart the nodes one at a time";

/// The entry point when the program is called as `hb_addnode`.
pub fn add() -> ExitCode {
    answer("hb_addnode", "<node> <node> ...", 1, |words, known| {
        let new = words
            .iter()
            .filter(|name| !known.contains(name))
            .map(NodeName::as_str)
            .collect::<Vec<_>>();
        if new.is_empty() {
            return Ok(format!(
                "{} is already in ha.cf; nothing to do",
                list(words)
            ));
        }
        let lines = new
            .iter()
            .map(|name| format!("  node {name}"))
            .collect::<Vec<_>>()
            .join("\n");
        Err(anyhow!(
            "cannot add a node to a running cluster. Add to ha.cf\n{lines}\n{THEN}"
        ))
    })
}

/// The entry point when the program is called as `hb_delnode`.
pub fn delete() -> ExitCode {
    answer("hb_delnode", "<node> <node> ...", 1, |words, known| {
        let unknown = words
            .iter()
            .filter(|name| !known.contains(name))
            .map(NodeName::as_str)
            .collect::<Vec<_>>();
        if !unknown.is_empty() {
            return Err(anyhow!(
                "ha.cf has no node {}; the nodes are: {}",
                unknown.join(", "),
                list(known)
            ));
        }
        Err(anyhow!(
            "cannot remove a node from a running cluster. Stop systoled on {0}, remove {0} from ha.cf and its \
             groups from haresources {THEN}",
            list(words)
        ))
    })
}

/// The entry point when the program is called as `hb_setweight`.
pub fn set_weight() -> ExitCode {
    answer("hb_setweight", "<node> <weight>", 2, |_, _| {
        bail!(
            "nothing was set: Systole has no node weights. To prefer a node for a group, put its name first on \
             that line of haresources"
        )
    })
}

/// The entry point when the program is called as `hb_setsite`.
pub fn set_site() -> ExitCode {
    answer("hb_setsite", "<node> <site>", 2, |_, _| {
        bail!(
            "nothing was set: Systole does not support Heartbeat's node sites, so remove the call of hb_setsite"
        )
    })
}

fn list(nodes: &[NodeName]) -> String {
    nodes
        .iter()
        .map(NodeName::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}

type NodeToolHandler = fn(&[NodeName], &[NodeName]) -> anyhow::Result<String>;

/// Prints the usage if arguments are missing. Otherwise calls `verdict` with the named nodes and
/// the configured ones.
fn answer(tool: &str, usage: &str, least: usize, verdict: NodeToolHandler) -> ExitCode {
    let words = super::arguments();
    if words.len() < least
        || words
            .iter()
            .any(|word| matches!(word.as_str(), "-h" | "--help"))
    {
        eprintln!("usage: {tool} {usage}");
        return ExitCode::from(1);
    }
    let (sources, facts) = systole_host::machine::host_facts::gather(&super::paths());
    let known = systole_config::read(&sources, &facts)
        .configuration
        .map(|c| c.core.nodes)
        .unwrap_or_default();
    // The second argument of `hb_setweight` and `hb_setsite` is not a node name.
    let named = if least == 2 {
        words.get(..1).unwrap_or_default()
    } else {
        &words
    };
    match judge(named, &known, verdict) {
        Ok(message) => {
            println!("{tool}: {message}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{tool}: {why}");
            ExitCode::from(1)
        }
    }
}

fn judge(words: &[String], known: &[NodeName], verdict: NodeToolHandler) -> anyhow::Result<String> {
    let names = words.iter().map(|word| {
        NodeName::new(word)
            .map_err(|error| anyhow!("'{}' is not a valid node name: {error}", clean(word, 200)))
    });
    let names: Vec<NodeName> = names.collect::<Result<_, _>>()?;
    verdict(&names, known)
}
