//! `systole apply` while a pair is upgraded.

use super::*;

/// Replaces the files of the released programs, as a package does.
const UPGRADE: &str = "ln -sf /srv/systole /usr/bin; ln -sf /srv/systoled /usr/sbin";

#[test]
#[ignore = "make upgrade"]
fn participant_of_version_0_4_does_not_outlast_an_upgrade() {
    let programs = crate::upgrade::released();
    let program = programs
        .iter()
        .find(|path| path.contains("8a692433"))
        .unwrap();
    // With this lease, no participant ends by itself.
    let pair = SystemdPair::start_after("apply-lease=3600000", |pair, node| {
        for (name, path) in [
            ("systole", "/usr/bin/systole"),
            ("systoled", "/usr/sbin/systoled"),
        ] {
            pair.sh(
                node,
                &format!("touch /srv/{name}; mount --bind {path} /srv/{name}; umount {path}"),
            );
            let released = Path::new(program).with_file_name(name);
            std::fs::copy(released, pair.machines[node].path(path)).unwrap();
        }
    });
    let apply = |node| {
        pair.sh(node, "echo '# edited' >>ha.cf; systole apply");
        pair.wait(node, "systole diff");
    };
    apply(ALPHA);

    pair.sh(BETA, &format!("{UPGRADE}; systole restart"));
    apply(ALPHA);
    pair.sh(BETA, "! ls -l /proc/*/exe | grep 'systole (deleted)'");
    apply(BETA);

    // The earlier daemon is still running here.
    pair.sh(ALPHA, UPGRADE);
    apply(ALPHA);
}
