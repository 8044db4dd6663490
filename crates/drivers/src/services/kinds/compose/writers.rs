//! Finds out whether anybody but root can change the definition of a project. Such a user gets root
//! on each node that creates its containers.

use super::cli;
use super::definition::{DefinitionError, find_in_files};
use super::model::ProjectModel;
use std::path::{Path, PathBuf};
use systole_io::{access, files};

/// A way to change one of a project's files. The message follows the file's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Writer {
    #[error("can be written by users other than root, because of the owner or mode of {0}")]
    User(PathBuf),
    #[error("can be written by the service {service}, which mounts {mount}")]
    Container { service: String, mount: PathBuf },
}

/// A file that Compose reads, or would read if it existed, and who can write it.
#[derive(Debug, PartialEq, Eq)]
pub struct WritableFile {
    pub path: PathBuf,
    pub writer: Writer,
}

/// Returns the first such file of the project in `directory`.
///
/// # Errors
/// A file cannot be examined or parsed.
pub async fn find(directory: &Path) -> Result<Option<WritableFile>, DefinitionError> {
    // The preflight check reports a project that Compose cannot read, and no container runs from it.
    let model = cli::read_model(directory).await.unwrap_or_default();
    find_with(directory, &model)
}

fn find_with(
    directory: &Path,
    model: &ProjectModel,
) -> Result<Option<WritableFile>, DefinitionError> {
    let mut mounts = Vec::new();
    for (service, path) in model.writable_binds() {
        let path = directory.join(path);
        let real = files::optional(path.canonicalize(), "examine", &path)?;
        mounts.push((service, real.unwrap_or(path)));
    }

    find_in_files(directory, |path| {
        let found = writer(path, &mounts)?;
        Ok(found.map(|writer| WritableFile {
            path: path.to_owned(),
            writer,
        }))
    })
}

fn writer(path: &Path, mounts: &[(&str, PathBuf)]) -> files::Result<Option<Writer>> {
    let route = access::walk(path)?.route;
    for (service, mount) in mounts {
        if route.iter().any(|entry| entry.starts_with(mount)) {
            return Ok(Some(Writer::Container {
                service: (*service).to_owned(),
                mount: mount.clone(),
            }));
        }
    }
    Ok(access::writable_by_others(path)?.map(Writer::User))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    const MAIN: &str = "
x-common: &common
  env_file: [{path: env/merged, required: false}]
include:
  - ../db/compose.yaml
  - {path: ['${PARTS}/a.yaml', parts/b.yaml], env_file: env/parts}
  - oci://example.org/remote
services:
  web:
    <<: *common
    ports: !reset []
    extends: {file: base/web.yaml, service: web}
    label_file: labels
";
    /// Every file that the project in `shop` reads.
    const FILES: [(&str, &str); 13] = [
        ("shop/.env", "PARTS=parts\n"),
        ("shop/compose.yaml", MAIN),
        (
            "shop/compose.override.yml",
            "services: {web: {env_file: env/own}}",
        ),
        ("shop/env/own", ""),
        ("shop/env/merged", ""),
        ("shop/env/parts", "NAME=c"),
        ("shop/labels", ""),
        ("shop/parts/a.yaml", "include: [$NAME.yaml]"),
        ("shop/parts/b.yaml", ""),
        ("shop/parts/c.yaml", ""),
        ("shop/base/web.yaml", ""),
        ("db/compose.yaml", ""),
        ("db/.env", ""),
    ];

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    fn project() -> (tempfile::TempDir, PathBuf) {
        let temporary = tempfile::tempdir_in("/tmp").unwrap();
        let root = temporary.path().canonicalize().unwrap();
        for (name, text) in FILES.into_iter().chain([("shop/uploads/photo", "")]) {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            chmod(path.parent().unwrap(), 0o755);
            chmod(&path, 0o644);
        }
        chmod(&root, 0o755);
        chmod(&root.join("shop/uploads"), 0o777);
        (temporary, root)
    }

    fn writer_of(root: &Path, model: &ProjectModel) -> Option<Writer> {
        let found = find_with(&root.join("shop"), model).unwrap();
        found.map(|file| file.writer)
    }

    #[test]
    fn every_file_and_directory_of_the_definition_must_belong_to_root() {
        let (_temporary, root) = project();
        let model = ProjectModel::default();
        assert_eq!(writer_of(&root, &model), None);

        let files = FILES.map(|(name, _)| (name, 0o644));
        let directories = ["", "shop", "shop/env", "db"].map(|name| (name, 0o755));
        for (name, mode) in files.into_iter().chain(directories) {
            let path = root.join(name);
            chmod(&path, mode | 0o020);
            assert_eq!(writer_of(&root, &model), Some(Writer::User(path.clone())));
            chmod(&path, mode);
        }
    }

    #[test]
    fn files_are_followed_through_links_and_compose_file() {
        let (_temporary, root) = project();
        let uploads = Some(Writer::User(root.join("shop/uploads")));
        let link = root.join("shop/docker-compose.override.yml");
        symlink("uploads/missing", &link).unwrap();
        assert_eq!(writer_of(&root, &ProjectModel::default()), uploads);

        fs::remove_file(link).unwrap();
        fs::write(root.join("shop/.env"), "COMPOSE_FILE=labels:uploads/photo").unwrap();
        assert_eq!(writer_of(&root, &ProjectModel::default()), uploads);
    }

    #[test]
    fn writable_mount_over_a_file_names_its_service() {
        let (_temporary, root) = project();
        for (name, read_only, is_found) in [
            ("shop", false, true),
            ("shop/.env", false, true),
            ("db", false, true),
            ("shop", true, false),
            ("shop/uploads", false, false),
        ] {
            let mount = root.join(name);
            let volumes =
                json!({"files": {"name": "files", "driver_opts": {"o": "bind", "device": mount}}});
            for (kind, source) in [("bind", json!(mount)), ("volume", json!("files"))] {
                let web =
                    json!({"volumes": [{"type": kind, "source": source, "read_only": read_only}]});
                let model = json!({"name": "shop", "services": {"web": web}, "volumes": volumes});
                let expected = is_found.then(|| Writer::Container {
                    service: "web".to_owned(),
                    mount: mount.clone(),
                });
                let model = ProjectModel::parse(&model.to_string()).unwrap();
                assert_eq!(writer_of(&root, &model), expected, "{name} {kind}");
            }
        }
    }
}
