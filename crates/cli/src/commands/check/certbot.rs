//! Warns about certbot hooks that stop a managed service to free its port. Systole may start the
//! service again before certbot has taken that port.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_config::{Configuration, Diagnostic, FileKind, Severity, service_names};
use systole_io::files;
use systole_protocol::text::clean;

const CODE: &str = "certbot-stops-service";
/// A larger program is not searched as a script.
const SCRIPT_MAX: u64 = 64 * 1024;

/// A hook's shell code, and the file that configures it.
struct PreHook {
    file: PathBuf,
    code: String,
}

/// Returns a warning for each such hook.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let haresources = configuration.directory.join("haresources");
    let diagnostic = |severity, text: String| {
        Diagnostic::of_file(
            severity,
            CODE,
            FileKind::Haresources,
            &haresources,
            clean(&text, 1000),
        )
    };
    let services = service_names(&configuration.groups)
        .into_values()
        .flatten()
        .collect();

    match warnings(Path::new("/etc/letsencrypt"), &services) {
        Ok(texts) => texts
            .into_iter()
            .map(|text| diagnostic(Severity::Warning, text))
            .collect(),
        Err(error) => vec![diagnostic(
            Severity::Note,
            format!("certbot's hooks were not checked: {error}"),
        )],
    }
}

fn warnings(directory: &Path, services: &BTreeSet<String>) -> files::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for PreHook { file, code } in pre_hooks(directory)? {
        if commands(&code).any(|words| words.contains(&"systole") && words.contains(&"maintenance"))
        {
            // A script in renewal-hooks runs before the later ones, and before each `pre_hook`.
            if file.starts_with(directory.join("renewal-hooks")) {
                break;
            }
            continue;
        }
        if let Some(service) = services.iter().find(|service| stops(&code, service)) {
            warnings.push(format!(
                "certbot's hook in {} stops {service}. Systole starts it again if certbot is slow to take its port. \
                 Renew with --webroot and no such hook, or begin the pre-hook with \
                 `systole maintenance on --for 10m &&` and end the post-hook with `; systole maintenance off`",
                file.display()
            ));
        }
    }
    Ok(warnings)
}

/// Returns the hooks in the order in which certbot runs them.
fn pre_hooks(directory: &Path) -> files::Result<Vec<PreHook>> {
    let mut hooks = Vec::new();
    let mut scripts = files::list(directory.join("renewal-hooks/pre"))?.unwrap_or_default();
    scripts.sort();
    for file in scripts {
        hooks.extend(script(&file)?.map(|code| PreHook { file, code }));
    }

    let mut settings = files::list(directory.join("renewal"))?.unwrap_or_default();
    settings.retain(|file| {
        file.extension()
            .is_some_and(|extension| extension == "conf")
    });
    settings.push(directory.join("cli.ini"));
    for file in settings {
        let text = files::read_text(&file)?.unwrap_or_default();
        let mut options = text.lines().filter_map(|line| line.split_once('='));
        let Some((_, command)) =
            options.find(|(name, _)| matches!(name.trim(), "pre_hook" | "pre-hook"))
        else {
            continue;
        };

        let mut code = command.to_owned();
        for path in command
            .split([' ', '"', '\'', ';'])
            .filter(|word| word.starts_with('/'))
        {
            code.extend(script(Path::new(path))?.map(|text| format!("\n{text}")));
        }
        hooks.push(PreHook { file, code });
    }
    Ok(hooks)
}

/// Reads a file if it is an executable text.
fn script(path: &Path) -> files::Result<Option<String>> {
    let is_script =
        |file: Metadata| file.is_file() && file.mode() & 0o111 != 0 && file.len() <= SCRIPT_MAX;
    if !files::metadata(path)?.is_some_and(is_script) {
        return Ok(None);
    }
    Ok(files::read(path)?.and_then(|bytes| String::from_utf8(bytes).ok()))
}

/// Splits shell code into commands, and those into words without directories and quotes.
fn commands(code: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = code.lines().filter_map(|line| line.split('#').next());
    let commands = lines.flat_map(|line| line.split([';', '&', '|']));
    commands.map(|command| {
        command
            .split([' ', '\t', '"', '\''])
            .map(bare_name)
            .collect()
    })
}

fn bare_name(word: &str) -> &str {
    let name = word.rsplit(['/', ':']).next().unwrap_or(word);
    name.trim_end_matches(".service")
}

fn stops(code: &str, service: &str) -> bool {
    let service = bare_name(service);
    let is_apache = matches!(service, "apache" | "apache2" | "httpd");
    let is_service = |word: &&str| {
        *word == service || is_apache && matches!(*word, "apache2" | "apachectl" | "apache2ctl")
    };
    let is_stop = |word: &&str| matches!(*word, "stop" | "quit" | "graceful-stop");
    commands(code).any(|words| words.iter().any(is_service) && words.iter().any(is_stop))
}

#[cfg(test)]
#[test]
fn hooks_that_stop_a_managed_service_are_found_until_they_use_maintenance() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let root = directory.path();
    std::fs::create_dir_all(root.join("renewal-hooks/pre"))?;
    std::fs::create_dir(root.join("renewal"))?;
    let services = BTreeSet::from(["nginx".to_owned()]);
    let calls_script = format!("pre-hook = {}/free-port", root.display());

    for (file, text, count) in [
        (
            "renewal/a.conf",
            "pre_hook = systemctl stop postfix; systemctl reload nginx",
            0,
        ),
        ("renewal/a.conf", "# pre_hook = systemctl stop nginx", 0),
        (
            "renewal/a.conf",
            "pre_hook = \"systemctl stop nginx.service\"",
            1,
        ),
        (
            "renewal/a.conf",
            "pre_hook = systole maintenance on && systemctl stop nginx",
            0,
        ),
        ("free-port", "#!/bin/sh\n/etc/init.d/nginx stop", 0),
        ("cli.ini", &calls_script, 1),
        ("renewal-hooks/pre/web", "service nginx stop", 2),
        ("renewal-hooks/pre/00-pause", "systole maintenance on", 0),
    ] {
        files::replace(root.join(file), text, 0o755)?;
        assert_eq!(warnings(root, &services)?.len(), count, "{file}: {text}");
    }
    Ok(())
}
