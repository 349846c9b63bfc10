//! The process's limit of open files.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::process::Command;

/// `OPEN_MAX`, which every macOS grants.
const MACOS_FALLBACK: u32 = 10_240;

/// Raises the soft limit as far as the system allows. Returns the limit now in effect, or `None` if it is
/// unknown.
///
/// systemd and containerd start a process with a soft limit of 1,024, and expect it to raise its own.
pub fn raise_limit() -> Option<u32> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let wanted = hard.min(kernel_limit().into());
    let has_it = soft >= wanted || setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).is_ok();
    u32::try_from(if has_it { wanted } else { soft }).ok()
}

/// macOS reports no hard limit, but enforces `kern.maxfilesperproc`. Reading that without a program needs
/// `unsafe`.
fn kernel_limit() -> u32 {
    if !cfg!(target_os = "macos") {
        return u32::MAX;
    }
    let output = Command::new("/usr/sbin/sysctl")
        .args(["-n", "kern.maxfilesperproc"])
        .output();
    let text = output
        .ok()
        .and_then(|output| String::from_utf8(output.stdout).ok());
    text.and_then(|text| text.trim().parse().ok())
        .unwrap_or(MACOS_FALLBACK)
}
