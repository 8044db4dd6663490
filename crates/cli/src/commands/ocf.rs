//! For `systole check`: compares the arguments of OCF agents with the parameters in their metadata.
//! Metadata can be wrong, so all findings are warnings.

use std::collections::BTreeMap;
use std::sync::Arc;
use systole_config::{Configuration, Diagnostic, FileKind, ResourceKind, Severity};
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::services::kinds::ocf::{OcfAgent, OcfParameter};
use systole_protocol::text::clean;

/// The OCF shell library and the cluster manager define these for every agent.
const COMMON_PREFIXES: [&str; 3] = ["trace_", "CRM_meta_", "OCF_"];

/// Returns a warning for each unknown or missing parameter of an OCF agent.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    else {
        return Vec::new();
    };
    let path = configuration.directory.join("haresources");
    let environment = Arc::new(ScriptEnvironment::new(configuration));
    let mut metadata = BTreeMap::new();
    let mut found = Vec::new();
    for resource in configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources)
    {
        let ResourceKind::Ocf { provider, agent } = &resource.kind else {
            continue;
        };
        let ocf = OcfAgent::new(provider, agent, resource, "", Arc::clone(&environment));
        let parameters = metadata
            .entry((provider, agent))
            .or_insert_with(|| runtime.block_on(ocf.parameters()));
        let names: Vec<&str> = parameters
            .iter()
            .map(|parameter| parameter.name.as_str())
            .collect();
        for problem in problems(&resource.arguments, parameters) {
            let message = clean(
                &format!("the OCF agent `{provider}:{agent}` {problem}"),
                500,
            );
            let warning = Diagnostic::of_file(
                Severity::Warning,
                "ocf-parameter",
                FileKind::Haresources,
                &path,
                message,
            );
            found.push(warning.note(clean(
                &format!("its parameters are: {}", names.join(", ")),
                2000,
            )));
        }
    }
    found
}

/// Lists unknown and missing parameters. Values are omitted, because they may be passwords.
fn problems(arguments: &[String], parameters: &[OcfParameter]) -> Vec<String> {
    let given: Option<Vec<&str>> = arguments
        .iter()
        .map(|argument| Some(argument.split_once('=')?.0))
        .collect();
    let Some(given) = given else {
        return Vec::new();
    };
    if parameters.is_empty() {
        return Vec::new();
    }
    let is_known = |name: &str| {
        parameters.iter().any(|parameter| parameter.name == name)
            || COMMON_PREFIXES
                .iter()
                .any(|prefix| name.starts_with(prefix))
    };
    let unknown = given
        .iter()
        .filter(|name| !is_known(name))
        .map(|name| format!("has no parameter `{name}`"));
    let missing = parameters
        .iter()
        .filter(|parameter| parameter.required && !given.contains(&parameter.name.as_str()));
    unknown
        .chain(missing.map(|parameter| format!("needs a value for `{}`", parameter.name)))
        .collect()
}
