//! The DRBD configuration of a volume.
//!
//! The resource's file is in /etc/drbd.d, so that an administrator's `drbdadm` knows it. Systole and the kernel's
//! handlers read it through a file of their own, so nothing else in drbd.conf can break or weaken the volume.

use crate::error::IoContext;
use crate::volume::error::{Result, VolumeError};
use crate::volume::state::Volume;
use crate::volume::tunnel::{self, DRBD_PORT};
use crate::{command, files};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// DRBD drops a standby that has held up a write for this long.
const WRITE_STALL_MAX: Duration = Duration::from_secs(3);
/// The defaults on which a committed write depends in a power cut.
pub const DURABLE_OPTIONS: [(&str, &str); 5] = [
    ("disk-flushes", "yes"),
    ("disk-drain", "yes"),
    ("md-flushes", "yes"),
    ("al-updates", "yes"),
    ("disk-timeout", "0"),
];
/// `drbdadm` finds the configuration for a handler through the symbolic links in this directory.
const REGISTRY: &str = "/run/drbd";

/// `systole outdate-peer` finds the volume by this name.
pub fn resource(volume: &Volume) -> String {
    format!("systole-{}", volume.name.0)
}

fn resource_file(volume: &Volume) -> PathBuf {
    format!("/etc/drbd.d/{}.res", resource(volume)).into()
}

/// Creates the file that takes the place of drbd.conf, and returns its path.
pub fn main_file(volume: &Volume) -> Result<PathBuf> {
    // By default most commands get 5 s, even `resize`, which writes the whole bitmap. The callers have timeouts.
    let text = format!(
        "global {{ usage-count no; cmd-timeout-short 0; }}\ninclude \"{}\";\n",
        resource_file(volume).display()
    );
    let path = volume.name.run_path("drbd.conf");
    files::create_directory(files::parent(&path))?;
    update(&path, &text)?;
    Ok(path)
}

/// Makes the kernel's handlers use [`main_file`]. Returns whether they did not, because an administrator or
/// version 0.6 has brought the device up.
pub fn register(volume: &Volume) -> Result<bool> {
    let main = main_file(volume)?;
    let mut was_foreign = false;
    for subject in [
        format!("minor-{}", volume.port()),
        format!("resource-{}", resource(volume)),
    ] {
        let link = Path::new(REGISTRY).join(format!("drbd-{subject}.conf"));
        if link.read_link().is_ok_and(|target| target == main) {
            continue;
        }
        was_foreign = true;
        files::create_directory(Path::new(REGISTRY))?;
        systole_io::files::remove(&link)?;
        std::os::unix::fs::symlink(&main, &link).context("create", &link)?;
    }
    Ok(was_foreign)
}

/// Deletes the resource's file.
pub fn remove(volume: &Volume) -> Result<()> {
    Ok(files::remove(&resource_file(volume))?)
}

/// Writes the resource's file. It repeats some defaults, which `drbdadm adjust all` would take from drbd.conf.
pub fn write(volume: &Volume, disk: &Path) -> Result<()> {
    let systole = command::find("systole").ok_or(VolumeError::NotInstalled("systole".into()))?;
    let (own, peer) = tunnel::addresses(volume);
    let text = format!(
        r#"# Systole writes this file from haresources, and overwrites any change.
resource {resource} {{
    device minor {port};
    disk "{disk}";
    meta-disk internal;
    floating {own}:{DRBD_PORT};
    floating {peer}:{DRBD_PORT};
    handlers {{ fence-peer "{systole} outdate-peer"; }}
    options {{ on-no-data-accessible io-error; }}
    disk {{
        fencing resource-and-stonith;
        on-io-error detach;
        {durable}
        # The site's writes queue behind a resync. So that keeps only 0.1 s of data in flight, however slow the
        # network is, and slows down while the site uses the disk.
        c-plan-ahead 10; c-fill-target 0; c-delay-target 1; c-min-rate 4M; c-max-rate 1000M;
    }}
    net {{
        protocol C; allow-two-primaries no; on-congestion block; rr-conflict disconnect; always-asbp no;
        timeout {timeout_tenths}; ko-count 2; ping-int 3; ping-timeout 30; connect-int 3;
        after-sb-0pri discard-zero-changes; after-sb-1pri disconnect; after-sb-2pri disconnect;
        verify-alg sha256;
        # After a crash, DRBD resyncs gigabytes of recently used blocks, of which few differ.
        csums-alg sha256; csums-after-crash-only yes;
    }}
}}
"#,
        resource = resource(volume),
        durable = DURABLE_OPTIONS
            .map(|(name, value)| format!("{name} {value};"))
            .join(" "),
        port = volume.port(),
        disk = disk.display(),
        systole = systole.display(),
        timeout_tenths = WRITE_STALL_MAX.as_millis() / 100 / 2,
    );

    update(&resource_file(volume), &text)
}

/// Leaves an unchanged file alone, so that a node with a full disk can still take over.
fn update(path: &Path, text: &str) -> Result<()> {
    if files::read_optional_text(path)?.as_deref() != Some(text) {
        files::write(path, text, 0o644)?;
    }
    Ok(())
}
