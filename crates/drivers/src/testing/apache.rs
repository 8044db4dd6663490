//! A fixture for tests with the installed Apache.

use rustix::mount::MountFlags;
use rustix::process::{Pid, Signal};

/// Private, empty directories for Apache. Dropping this kills any Apache that is left.
#[derive(Debug)]
pub struct ApacheSandbox;

impl ApacheSandbox {
    /// Mounts the directories. Skips the test without Apache.
    pub fn mount() -> ApacheSandbox {
        systole_lab::require_program("/usr/sbin/apache2");
        for place in ["/var/log", "/var/www", "/run"] {
            rustix::mount::mount(
                "tmpfs",
                place,
                "tmpfs",
                MountFlags::empty(),
                None::<&std::ffi::CStr>,
            )
            .unwrap();
        }
        std::fs::create_dir_all("/run/lock").unwrap();
        std::fs::create_dir_all("/var/www/html").unwrap();
        std::fs::write("/var/www/html/index.html", "this is alpha\n").unwrap();
        ApacheSandbox
    }

    /// Returns the content of the pid file.
    pub fn pid() -> Option<i32> {
        std::fs::read_to_string("/run/apache2/apache2.pid")
            .ok()?
            .trim()
            .parse()
            .ok()
    }
}

impl Drop for ApacheSandbox {
    fn drop(&mut self) {
        if let Some(pid) = ApacheSandbox::pid().and_then(Pid::from_raw) {
            let _ = rustix::process::kill_process_group(pid, Signal::KILL);
        }
    }
}
