//! Merges the configurations of all nodes into one set of Systole files.

mod cluster;
mod files;
mod ha_cf;
mod haresources;
mod ipvs;
mod options;
mod programs;
mod weights;

pub use files::GeneratedFile;
pub use options::{ImportError, ImportOptions};

use crate::host::Host;
use crate::model::context::{Context, all};
use crate::model::leftovers;
use crate::report::{NoteKind, Outcome, Report};
use crate::syntax::{self, Document, Remark};
use files::Output;

/// The result of a conversion.
#[derive(Debug)]
pub struct Import {
    pub report: Report,
    /// Every file except authkeys, or `None` if a directive is unsupported.
    pub files: Option<Vec<GeneratedFile>>,
    /// keepalived must keep running on some node, for its virtual servers.
    pub keeps_keepalived: bool,
}

/// Converts keepalived's files. Writes nothing and runs nothing.
pub fn import(host: &dyn Host, options: &ImportOptions) -> Result<Import, ImportError> {
    options.validate()?;
    let config_ids: Vec<&str> = options
        .nodes
        .iter()
        .filter_map(|node| node.split('.').next())
        .collect();
    let mut documents: Vec<Document> = Vec::new();
    let mut paths = Vec::new();
    for (index, config_id) in config_ids.iter().enumerate() {
        // A file with `@NODE` lines describes all nodes.
        let shared = options
            .files
            .first()
            .filter(|_| documents.first().is_some_and(has_conditions));
        if let Some(path) = options.files.get(index).or(shared) {
            let document = syntax::read(host, path, config_id)?;
            if group_count(&document) > options::GROUPS_MAX {
                return Err(ImportError::TooManyGroups(path.clone()));
            }
            documents.push(document);
            paths.push(path);
        }
    }

    let mut report = Report::default();
    let mut output = Output::new(options);
    let has_ipvs = ipvs::keep(&documents, &mut output, &mut report);
    let keeps_keepalived = documents
        .iter()
        .any(|document| all(&document.directives, "virtual_server").next().is_some());
    let mut nodes = Vec::new();
    for document in &documents {
        nodes.push(
            Context {
                host,
                top_level: &document.directives,
                report: &mut report,
            }
            .groups(),
        );
    }
    for document in &documents {
        leftovers::report(document, &config_ids, &mut report);
    }
    // Merging incomplete groups would only add misleading errors.
    if is_refused(&report) {
        return Ok(Import {
            report,
            files: None,
            keeps_keepalived,
        });
    }
    if let Some((_, path)) = nodes
        .iter()
        .zip(paths)
        .find(|(groups, _)| groups.is_empty())
    {
        return Err(ImportError::NoInstance(path.clone()));
    }

    let groups = cluster::merge(&nodes, &options.nodes, &mut report);
    ha_cf::render(&groups, &mut output, &mut report);
    haresources::render(&groups, has_ipvs, &mut output, &mut report);
    if let Some(group) = groups.first().filter(|_| options.nodes.len() == 3) {
        let text = "Three nodes use a quorum: two of them must be up. Unlike in keepalived, the last node gives up its \
             addresses if the other two fail.";
        report.note(NoteKind::Difference, &group.first.source.location, text);
    }
    let files = (!is_refused(&report)).then(|| output.into_files());
    Ok(Import {
        report,
        files,
        keeps_keepalived,
    })
}

/// Estimates the number of groups, without the cost of converting them.
fn group_count(document: &Document) -> usize {
    let lists = || {
        all(&document.directives, "vrrp_sync_group").flat_map(|sync| all(sync.children(), "group"))
    };
    let members: usize = lists()
        .flat_map(|list| list.children())
        .map(|line| line.words.len())
        .sum();
    all(&document.directives, "vrrp_instance")
        .count()
        .saturating_sub(members)
        + lists().count()
}

fn has_conditions(document: &Document) -> bool {
    document
        .remarks
        .iter()
        .any(|(_, remark)| matches!(remark, Remark::Condition { .. }))
}

fn is_refused(report: &Report) -> bool {
    report.lines(Outcome::Unsupported).next().is_some()
}
