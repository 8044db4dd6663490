//! Finds the files that define a project. Compose merges them, but has no command that lists them.

mod variables;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use systole_io::files::{self, FileError};
use variables::Variables;
use yaml_rust2::{ScanError, Yaml, YamlLoader};

/// The files that Compose looks for without `COMPOSE_FILE`.
const MAIN_FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];
const OVERRIDES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];
/// The most YAML files that are followed, which ends a cycle of includes.
const FILES_MAX: usize = 1000;

/// Why the files of a project cannot be listed.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0} cannot be parsed: {1}")]
    Syntax(PathBuf, ScanError),
    #[error("the variables in the path {0} cannot be expanded")]
    Variable(String),
    #[error("it includes more than {FILES_MAX} files")]
    TooManyFiles,
}

type Result<T> = std::result::Result<T, DefinitionError>;

/// A YAML file, and what is needed to resolve the paths in it.
struct ComposeFile {
    path: PathBuf,
    base: PathBuf,
    variables: Variables,
}

/// Offers each file that Compose reads, or would read if it existed, to `inspect`, and returns its
/// first result. A file is parsed only after it has passed.
pub fn find_in_files<T>(
    directory: &Path,
    inspect: impl FnMut(&Path) -> files::Result<Option<T>>,
) -> Result<Option<T>> {
    let mut search = FileSearch {
        inspect,
        found: None,
        pending: Vec::new(),
    };
    search.project(directory)?;

    let mut seen = BTreeSet::new();
    while search.found.is_none()
        && let Some(file) = search.pending.pop()
    {
        if seen.len() == FILES_MAX {
            return Err(DefinitionError::TooManyFiles);
        }
        if seen.insert((file.path.clone(), file.base.clone())) {
            search.compose_file(&file)?;
        }
    }
    Ok(search.found)
}

struct FileSearch<F, T> {
    inspect: F,
    found: Option<T>,
    pending: Vec<ComposeFile>,
}

impl<F: FnMut(&Path) -> files::Result<Option<T>>, T> FileSearch<F, T> {
    /// Returns whether the search goes on.
    fn offer(&mut self, path: &Path) -> Result<bool> {
        if self.found.is_none() {
            self.found = (self.inspect)(path)?;
        }
        Ok(self.found.is_none())
    }

    /// Returns the text of a file that has passed. A missing file is empty.
    fn read(&mut self, path: &Path) -> Result<String> {
        if !self.offer(path)? || !files::metadata(path)?.is_some_and(|found| found.is_file()) {
            return Ok(String::new());
        }
        let bytes = files::read(path)?.unwrap_or_default();
        Ok(systole_config::plain_text(&bytes)
            .unwrap_or_else(|| String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Adds files that are merged into one project, whose directory is `base`.
    fn add(&mut self, paths: Vec<PathBuf>, base: &Path, variables: &Variables) {
        self.pending
            .extend(paths.into_iter().map(|path| ComposeFile {
                path,
                base: base.to_owned(),
                variables: variables.clone(),
            }));
    }

    fn project(&mut self, directory: &Path) -> Result<()> {
        let mut variables = Variables::of_command(directory);
        variables.add_file(&self.read(&directory.join(".env"))?);

        let paths: Vec<PathBuf> = match variables.get("COMPOSE_FILE") {
            Some(list) => {
                let separator = variables.get("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
                let list = variables
                    .expand(list)
                    .ok_or_else(|| DefinitionError::Variable(list.to_owned()))?;
                list.split(separator)
                    .map(|name| directory.join(name))
                    .collect()
            }
            None => {
                let found = nearest_project(directory)?;
                MAIN_FILES
                    .iter()
                    .chain(&OVERRIDES)
                    .map(|name| found.join(name))
                    .collect()
            }
        };

        let base = directory_of(&paths).unwrap_or_else(|| directory.to_owned());
        variables.add_file(&self.read(&base.join(".env"))?);
        self.add(paths, &base, &variables);
        Ok(())
    }

    fn compose_file(&mut self, file: &ComposeFile) -> Result<()> {
        let documents = YamlLoader::load_from_str(&self.read(&file.path)?)
            .map_err(|error| DefinitionError::Syntax(file.path.clone(), error))?;
        for document in &documents {
            for include in items(field(document, "include")) {
                self.include(file, include)?;
            }
            let services = field(document, "services").as_hash();
            for service in services.into_iter().flat_map(|all| all.values()) {
                self.service(file, service)?;
            }
        }
        Ok(())
    }

    fn include(&mut self, file: &ComposeFile, include: &Yaml) -> Result<()> {
        let paths = file.paths(include)?;
        let named = file.paths(field(include, "project_directory"))?.pop();
        let Some(base) = named.or_else(|| directory_of(&paths)) else {
            return Ok(());
        };

        let mut environments = file.paths(field(include, "env_file"))?;
        if environments.is_empty() {
            environments.push(base.join(".env"));
        }
        let mut variables = file.variables.clone();
        for path in environments.iter().rev() {
            variables.add_file(&self.read(path)?);
        }
        self.add(paths, &base, &variables);
        Ok(())
    }

    fn service(&mut self, file: &ComposeFile, service: &Yaml) -> Result<()> {
        for name in ["env_file", "label_file"] {
            for path in file.paths(field(service, name))? {
                self.offer(&path)?;
            }
        }
        let extended = file.paths(field(field(service, "extends"), "file"))?;
        if let Some(base) = directory_of(&extended) {
            self.add(extended, &base, &file.variables);
        }
        Ok(())
    }
}

impl ComposeFile {
    /// Resolves a path, or a list of them. Each may be given as the field `path` of a mapping.
    fn paths(&self, value: &Yaml) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for item in items(value) {
            match item {
                Yaml::Hash(_) => paths.extend(self.paths(field(item, "path"))?),
                Yaml::String(text) => {
                    let expanded = self
                        .variables
                        .expand(text)
                        .ok_or_else(|| DefinitionError::Variable(text.clone()))?;
                    // A remote include is no file of this machine.
                    if !expanded.contains("://") && !expanded.starts_with("git@") {
                        paths.push(match expanded.strip_prefix("~/") {
                            Some(rest) => Path::new(variables::HOME).join(rest),
                            None => self.base.join(expanded),
                        });
                    }
                }
                _ => {}
            }
        }
        Ok(paths)
    }
}

/// Returns the directory in which Compose finds its files: this one, or the first above that has any.
fn nearest_project(directory: &Path) -> Result<&Path> {
    for candidate in directory.ancestors() {
        for name in MAIN_FILES {
            if files::exists(candidate.join(name))? {
                return Ok(candidate);
            }
        }
    }
    Ok(directory)
}

fn directory_of(paths: &[PathBuf]) -> Option<PathBuf> {
    Some(paths.first()?.parent()?.to_owned())
}

/// Returns a field of a mapping, or of one that it merges with `<<`.
fn field<'a>(mapping: &'a Yaml, name: &'a str) -> &'a Yaml {
    let own = &mapping[name];
    if !own.is_badvalue() {
        return own;
    }
    let mut merged = items(&mapping["<<"]).iter().map(|other| field(other, name));
    merged.find(|value| !value.is_badvalue()).unwrap_or(own)
}

/// Treats a single value as a list of one.
fn items(value: &Yaml) -> &[Yaml] {
    match value {
        Yaml::Array(all) => all,
        Yaml::BadValue => &[],
        one => std::slice::from_ref(one),
    }
}
