use super::*;
use parking_lot::{ReentrantMutex, ReentrantMutexGuard};
use std::os::unix::process::ExitStatusExt;
use std::time::Instant;

/// Polls until `holds` is true, and fails the test after a minute.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Keeps other tests from starting a process, which shares all descriptors until its `exec`. It would keep a
/// probed port bound, and a script that was just written from being executed.
pub(crate) fn exclude_other_starts() -> ReentrantMutexGuard<'static, ()> {
    static STARTS: ReentrantMutex<()> = ReentrantMutex::new(());
    STARTS.lock()
}

/// A child process that is killed and reaped on drop.
pub(crate) struct Sleeper(pub(crate) Child);

impl Sleeper {
    pub(crate) fn start() -> Self {
        let _alone = exclude_other_starts();
        let log = Path::new("/dev/null");
        Self(start_detached(Path::new("/bin/sleep"), &["600".into()], log).unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id().try_into().unwrap()), signal).unwrap();
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns an earlier process that had the same ID.
fn predecessor(id: ProcessId) -> ProcessId {
    ProcessId {
        start_ticks: id.start_ticks - 1,
        ..id
    }
}

#[test]
fn recycled_id_is_never_signalled() {
    let mut child = Sleeper::start();
    let id = ProcessId::of(child.0.id()).unwrap();
    assert!(!predecessor(id).signal(Signal::SIGKILL));
    assert!(id.signal(Signal::SIGTERM));
    assert_eq!(child.0.wait().unwrap().signal(), Some(Signal::SIGTERM as i32));
    assert!(!id.signal(Signal::SIGTERM));
}

#[test]
fn own_process_is_runnable() {
    let own = ProcessId::own().unwrap();
    assert!(own.is_alive());
    assert_eq!(own.usage().unwrap().activity, Activity::Runnable);
    assert!(own.resident_bytes().unwrap() > 0);
}

/// The rules that each source of process information must follow.
macro_rules! source_tests {
    ($source:ident) => {
        mod $source {
            use super::super::$source as source;
            use super::*;

            #[test]
            fn running_process_is_measured() {
                let own = source::find(std::process::id()).unwrap();
                assert!(source::is_alive(own));
                assert!(source::resident_bytes(own).unwrap() > 1 << 20);
                eventually("CPU time is counted", || {
                    !source::processor_time(own).unwrap().is_zero()
                });
            }

            #[test]
            fn recycled_id_is_another_process() {
                let earlier = predecessor(source::find(std::process::id()).unwrap());
                assert!(!source::is_alive(earlier));
                assert_eq!(source::activity(earlier), None);
                assert_eq!(source::resident_bytes(earlier), None);
                assert_eq!(source::processor_time(earlier), None);
            }

            #[test]
            fn zombie_is_not_alive() {
                let child = Sleeper::start();
                let id = source::find(child.0.id()).unwrap();
                assert!(source::is_alive(id));
                child.signal(Signal::SIGKILL);
                eventually("the unreaped child is dead", || !source::is_alive(id));
                // macOS has no information about a zombie.
                if cfg!(target_os = "linux") {
                    assert!(source::find(id.pid).is_some(), "the child was reaped");
                }
            }

            #[test]
            fn suspended_process_is_alive_and_stopped() {
                let child = Sleeper::start();
                let id = source::find(child.0.id()).unwrap();
                let is_stopped = || source::activity(id).unwrap() == Activity::Stopped;
                child.signal(Signal::SIGSTOP);
                eventually("the child is stopped", is_stopped);
                assert!(source::is_alive(id));
                child.signal(Signal::SIGCONT);
                eventually("the child is resumed", || !is_stopped());
            }
        }
    };
}

source_tests!(portable);
#[cfg(target_os = "linux")]
source_tests!(procfs);
