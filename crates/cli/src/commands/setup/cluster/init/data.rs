//! The options and questions of `systole init` about the database and the files.

use super::compose::{NONE, TreatmentArgs};
use super::site::{CERTIFICATES, DatabaseChoice, SiteFinder};
use super::volume::{self, VolumeArgs, VolumeLayout};
use anyhow::{Result, ensure};
use clap::Args;
use std::path::Path;

const RENEWAL_TIMER: &str = "certbot.timer";
/// The driver needs a synced binary log, and a volume does not. docs/benchmarks.md has the figures.
const MARIADB_ADVICE: &str = "MariaDB commits faster on a volume than with its own replication. If it \
    takes many writes and each node has a spare disk, list the service mariadb, and add: --volume DEVICE";

/// What to replicate to the peer.
#[derive(Debug, Clone, Default, Args)]
pub struct DataArgs {
    /// Replicate this database to the peer, so that a failover loses no committed write
    #[arg(long, value_enum)]
    database: Option<DatabaseChoice>,
    /// Keep a copy of this directory on the standby; repeat it for each directory, or write `none`
    #[arg(long, value_name = "DIRECTORY")]
    mirror: Vec<String>,
    #[command(flatten)]
    treatments: TreatmentArgs,
    #[command(flatten)]
    volume: VolumeArgs,
    #[arg(skip)]
    layout: Option<VolumeLayout>,
    /// The `#@` lines that follow from these choices.
    #[arg(skip)]
    pub settings: Vec<String>,
}

impl DataArgs {
    /// Chooses the directories of the replicated volume, and adds those of the Compose projects among `services`.
    pub fn plan_volumes(&mut self, services: &[String]) -> Result<()> {
        let site = SiteFinder(Path::new("/"));
        self.layout = self
            .volume
            .layout(services, self.database, &self.mirror, &site);
        self.settings = self
            .treatments
            .plan(services, &mut self.mirror, self.layout.as_mut())?;
        if let Some(layout) = &self.layout {
            self.settings.splice(..0, layout.settings()?);
        }
        Ok(())
    }

    /// Returns the data on this machine about which neither an option nor one of `services`
    /// decides.
    pub fn undecided(&self, services: &[String], site: &SiteFinder) -> DataArgs {
        let has_replica =
            self.database.is_some() || services.iter().any(|service| is_replica(service));
        let has_mirror = self.layout.is_some()
            || !self.mirror.is_empty()
            || services.iter().any(|service| is_mirror(service));
        let listed = services
            .iter()
            .find_map(|service| DatabaseChoice::of_service(service));
        DataArgs {
            database: if has_replica || listed.is_some() && self.layout.is_some() {
                None
            } else {
                listed.or_else(|| site.database())
            },
            mirror: if has_mirror {
                Vec::new()
            } else {
                site.directories(services)
            },
            ..DataArgs::default()
        }
    }

    /// Returns advice on how to replicate these data, which were found undecided.
    pub fn advice(&self) -> Option<&'static str> {
        (self.database == Some(DatabaseChoice::Mariadb)).then_some(MARIADB_ADVICE)
    }

    /// Asks whether to replicate the data that were `found`.
    pub fn offer(
        &mut self,
        found: DataArgs,
        mut ask: impl FnMut(&str) -> Result<String>,
    ) -> Result<()> {
        while let (None, Some(name)) =
            (self.database, found.database.and_then(DatabaseChoice::name))
        {
            let answer = ask(&format!(
                "Replicate the {name} database, so that the other node has your data? [Y/n]"
            ))?;
            self.database = yes_or_no(&answer).and_then(|yes| {
                if yes {
                    found.database
                } else {
                    Some(DatabaseChoice::None)
                }
            });
        }
        if !found.mirror.is_empty() {
            let directories = found.mirror.join(" ");
            let answer = ask(&format!(
                "Mirror {directories} to the other node? [Y/n, or your own list of directories]"
            ))?;
            self.mirror = match yes_or_no(&answer) {
                Some(true) => found.mirror,
                Some(false) => Vec::new(),
                None => answer.split_whitespace().map(str::to_owned).collect(),
            };
        }
        Ok(())
    }

    /// Returns these choices as command-line options.
    pub fn options(&self) -> Vec<String> {
        let database = self
            .database
            .and_then(DatabaseChoice::name)
            .map(|name| format!("--database {name}"));
        database
            .into_iter()
            .chain(
                self.mirror
                    .iter()
                    .map(|directory| format!("--mirror {directory}")),
            )
            .chain(self.treatments.options())
            .chain(self.volume.options())
            .collect()
    }

    /// Returns the resources that start before the service address, and those that start after it.
    pub fn arrange(
        &self,
        services: &[String],
        site: &SiteFinder,
    ) -> Result<(Vec<String>, Vec<String>)> {
        let (mut data, mut services): (Vec<_>, Vec<_>) = services
            .iter()
            .cloned()
            .partition(|service| is_replica(service) || is_mirror(service));
        if let Some(name) = self.database.and_then(DatabaseChoice::name) {
            services.retain(|service| DatabaseChoice::of_service(service) != self.database);
            if data
                .iter()
                .all(|replica| DatabaseChoice::of_service(replica) != self.database)
            {
                data.insert(0, format!("{name}-replica"));
            }
        }
        if self.layout.is_some() {
            data.push(volume::RESOURCE.to_owned());
        }
        let directories: Vec<&str> = self
            .mirror
            .iter()
            .map(String::as_str)
            .filter(|word| *word != NONE)
            .collect();
        for directory in &directories {
            ensure!(
                !directory.contains(char::is_whitespace) && !directory.contains("::"),
                "cannot mirror {directory:?}, because its path contains a space or `::`; mirror its parent directory"
            );
        }
        if !directories.is_empty() {
            data.push(format!("mirror::{}", directories.join("::")));
        }
        // A standby cannot renew certificates, and must not write to their mirrored directory.
        let has_certificates = directories
            .iter()
            .any(|directory| Path::new(directory) == Path::new(CERTIFICATES));
        if has_certificates
            && site.renews_certificates()
            && !services.iter().any(|unit| unit.ends_with(RENEWAL_TIMER))
        {
            services.push(RENEWAL_TIMER.to_owned());
        }
        Ok((data, services))
    }
}

fn is_replica(service: &str) -> bool {
    matches!(
        service.split("::").next(),
        Some("mariadb-replica" | "postgresql-replica")
    )
}

fn is_mirror(service: &str) -> bool {
    service.starts_with("mirror::")
}

fn yes_or_no(answer: &str) -> Option<bool> {
    match answer.to_lowercase().as_str() {
        "" | "y" | "yes" => Some(true),
        "n" | "no" | NONE => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns the group for a machine with a web site and certbot, given the answers to all
    /// questions.
    fn group(services: &str, answers: &[&str]) -> String {
        let root = tempfile::tempdir().unwrap();
        for path in [
            "var/www/html/shop",
            "etc/apache2",
            "etc/nginx",
            "etc/letsencrypt",
            "etc/systemd/system/timers.target.wants/certbot.timer",
        ] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        let site = SiteFinder(root.path());
        let services: Vec<String> = services.split(' ').map(str::to_owned).collect();
        let mut answers = answers.iter();
        let mut data = DataArgs::default();
        data.offer(data.undecided(&services, &site), |_| {
            Ok(answers.next().unwrap().to_string())
        })
        .unwrap();
        assert_eq!(answers.next(), None);
        let (before, after) = data.arrange(&services, &site).unwrap();
        [before, vec!["IP".to_owned()], after].concat().join(" ")
    }

    #[test]
    fn answers_decide_the_resources_and_their_order() {
        assert_eq!(
            group("mysql.service apache2", &["", ""]),
            "mariadb-replica mirror::/etc/apache2::/etc/letsencrypt::/var/www IP apache2 certbot.timer"
        );
        assert_eq!(
            group("mariadb apache2", &["what", "N", "no"]),
            "IP mariadb apache2"
        );
        assert_eq!(
            group("apache2", &["/srv/a /srv/b"]),
            "mirror::/srv/a::/srv/b IP apache2"
        );
        assert_eq!(
            group("nginx postgresql-replica mirror::/srv", &[]),
            "postgresql-replica mirror::/srv IP nginx"
        );
    }

    #[test]
    fn a_volume_is_advised_only_for_an_undecided_mariadb() {
        let root = tempfile::tempdir().unwrap();
        let advice = |service: &str, database| {
            let data = DataArgs {
                database,
                ..DataArgs::default()
            };
            data.undecided(&[service.to_owned()], &SiteFinder(root.path()))
                .advice()
        };
        assert!(advice("mariadb", None).unwrap().contains("--volume"));
        assert_eq!(advice("mariadb", Some(DatabaseChoice::Mariadb)), None);
        assert_eq!(advice("mariadb-replica", None), None);
        assert_eq!(advice("postgresql", None), None);
    }

    #[test]
    fn directory_cannot_add_a_resource() {
        let data = DataArgs {
            database: None,
            mirror: vec!["/srv/my shop".to_owned()],
            ..DataArgs::default()
        };
        assert!(data.arrange(&[], &SiteFinder(Path::new("/"))).is_err());
    }
}
