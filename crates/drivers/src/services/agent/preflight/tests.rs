//! Tests of the preflight check for scripts, disks and OCF agents.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::services::kinds::systemd::SystemdBus;
use crate::testing::{ScriptedAgents, environment, in_private_network, resource, write_script};
use rustix::mount::{MountFlags, mount};
use std::sync::Arc;
use systole_config::ResourceKind;

async fn run_preflight(
    word: &str,
    kind: ResourceKind,
    missing: &AbsentDependencies,
) -> Result<(), String> {
    let agent = ServiceAgent::new(
        &resource(word, kind),
        "g",
        &Arc::new(environment()),
        &SystemdBus::default(),
    )
    .unwrap();
    agent
        .preflight(missing)
        .await
        .map_err(|error| error.to_string())
}

#[test]
fn disks_are_known_by_every_spelling() {
    let disk = |device: &str, directory: &str| {
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Some(StorageResource {
            device: some(device),
            directory: some(directory),
        })
    };
    for (word, wanted) in [
        (
            "Filesystem::/dev/sdb1::/srv/data::ext4",
            disk("/dev/sdb1", "/srv/data"),
        ),
        (
            "ocf:heartbeat:Filesystem::directory=/srv::device=nas:/x",
            disk("nas:/x", "/srv"),
        ),
        ("srv-data.mount", disk("", "/srv/data")),
        ("drbddisk::r0", disk("", "")),
        ("ocf:linbit:drbd", disk("", "")),
        ("apache2", None),
        ("IPaddr2::192.0.2.7", None),
    ] {
        assert_eq!(StorageResource::of(word), wanted, "{word}");
    }
    for (device, file) in [
        ("/dev/sdb1", Some("/dev/sdb1")),
        ("-Ldata", Some("/dev/disk/by-label/data")),
        ("UUID=1-2", Some("/dev/disk/by-uuid/1-2")),
        ("nas:/x", None),
        ("//nas/x", None),
    ] {
        let disk = StorageResource {
            device: Some(device.to_owned()),
            directory: None,
        };
        assert_eq!(disk.file().as_deref(), file.map(Path::new), "{device}");
    }
}

#[test]
fn scripts_devices_and_agents_say_what_is_missing_and_nothing_is_started() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let none = AbsentDependencies::default();
        let lsb = |name: &str| ResourceKind::Lsb {
            path: agents.path(name),
        };
        let shop = agents.agent("shop", "");
        assert_eq!(run_preflight("shop", shop.kind, &none).await, Ok(()));
        assert!(
            run_preflight("gone", lsb("gone"), &none)
                .await
                .unwrap_err()
                .ends_with("gone does not exist")
        );
        std::fs::write(agents.path("plain"), "#!/bin/sh\n").unwrap();
        assert!(
            run_preflight("plain", lsb("plain"), &none)
                .await
                .unwrap_err()
                .contains("chmod +x")
        );

        write_script(&agents.path("Filesystem"), "#!/bin/sh\nexit 1\n");
        let mounts = |word: &'static str| {
            run_preflight(
                word,
                ResourceKind::ResourceD {
                    path: agents.path("Filesystem"),
                },
                &none,
            )
        };
        assert_eq!(
            mounts("Filesystem::/dev/null::/nowhere-yet::ext4").await,
            Ok(()),
            "its agent makes the directory"
        );
        let why = mounts("Filesystem::/dev/sd-none::/srv::ext4")
            .await
            .unwrap_err();
        assert_eq!(why, "the device /dev/sd-none does not exist");
        assert!(
            mounts("Filesystem::/dev/null::/etc/passwd::ext4")
                .await
                .unwrap_err()
                .contains("is not a directory")
        );

        let place = "/usr/lib/ocf/resource.d/heartbeat";
        systole_lab::require_program(&format!("{place}/Dummy"));
        mount(
            "tmpfs",
            place,
            "tmpfs",
            MountFlags::empty(),
            None::<&std::ffi::CStr>,
        )
        .unwrap();
        let agent = "#!/bin/sh\n[ \"$1\" = validate-all ] || exit 0\n\
                     echo \"Setup problem: couldn't find command: mytool in $OCF_RESKEY_dir\"; exit $OCF_RESKEY_code\n";
        write_script(&Path::new(place).join("Tool"), agent);
        let ocf = |word: &'static str, missing: AbsentDependencies| async move {
            let kind = ResourceKind::Ocf {
                provider: "heartbeat".into(),
                agent: "Tool".into(),
            };
            run_preflight(word, kind, &missing).await
        };
        assert_eq!(
            ocf("ocf:heartbeat:Tool::code=0", AbsentDependencies::default()).await,
            Ok(())
        );
        assert_eq!(
            ocf("ocf:heartbeat:Tool::code=3", AbsentDependencies::default()).await,
            Ok(()),
            "it knows no such question"
        );
        let why = ocf(
            "ocf:heartbeat:Tool::code=5::dir=/srv/shop",
            AbsentDependencies::default(),
        )
        .await
        .unwrap_err();
        assert!(
            why.contains("exit code 5: Setup problem: couldn't find command: mytool"),
            "{why}"
        );
        // The disk for /srv is mounted on the other node, so errors about paths below /srv are
        // ignored.
        let mut missing = AbsentDependencies::default();
        missing.add("Filesystem::/dev/drbd0::/srv::ext4");
        assert_eq!(
            ocf("ocf:heartbeat:Tool::code=5::dir=/srv/shop", missing.clone()).await,
            Ok(())
        );
        assert!(
            ocf("ocf:heartbeat:Tool::code=5::dir=/etc/shop", missing)
                .await
                .is_err()
        );
        assert!(agents.trace().is_empty());
    });
}

#[test]
fn a_script_needs_its_interpreter() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        agents.agent("shop", "");
        for (line, problem) in [
            ("#! /bin/sh -e", ""),
            ("#!/bin/sh\r", "Windows line endings"),
            ("#!/no/sh", "\"/no/sh\""),
        ] {
            std::fs::write(agents.path("shop"), format!("{line}\nexit 0\n")).unwrap();
            let why = check_executable(&agents.path("shop"))
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default();
            assert!(
                why.contains(problem) && why.is_empty() == problem.is_empty(),
                "{line:?}: {why}"
            );
        }
    });
}
