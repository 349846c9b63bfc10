//! One virtual clock for the test's runtime and those of its nodes.
//!
//! Tokio advances a paused clock whenever its runtime is idle, even while SQLite's thread works for it or a
//! socket has data. That is turned off here. One thread advances all clocks together instead, a step at a
//! time, when the kernel reports every other thread of the process as asleep. A thread that waits for a CPU
//! or a disk is not asleep, so a busy machine stops the clock. This needs Linux, and a process for each test.

use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use std::cell::RefCell;
use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock, Weak, mpsc};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tim_test_support::STALL_LIMIT;
use tokio::sync::watch;

/// The resolution of timers.
const STEP: Duration = Duration::from_millis(10);
/// A wait of at least this length takes [`LONG_WAIT_STEPS`] steps at once, except in its last second.
const LONG_WAIT: Duration = Duration::from_secs(10);
const LONG_WAIT_STEPS: u32 = 5;
/// Real time between two looks at the threads, which limits virtual time to 20 times real time.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// While threads stay busy, the interval grows to this, because looking takes CPU time from them.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(5);
/// Work that never pauses also advances the clock, by one step per this much CPU time. Timers would starve
/// otherwise.
const CPU_MICROS_PER_STEP: i64 = 50_000;
/// Set in the process of one scenario.
const ISOLATED: &str = "TIM_TEST_ISOLATED";
const THREADS: &str = "/proc/self/task";

type Pacer = Box<dyn FnMut(Duration) -> Duration + Send>;

struct Shared {
    /// Virtual time since the clock started.
    elapsed: watch::Sender<Duration>,
    /// The wall clock when it started.
    started: SystemTime,
    /// The last reading of the wall clock.
    wall: Mutex<SystemTime>,
    /// How far each runtime has advanced.
    followers: Mutex<Vec<Weak<Mutex<Duration>>>>,
    /// The virtual time until which the clock takes [`LONG_WAIT_STEPS`] at once.
    coarse_until: Mutex<Duration>,
    /// The callers of [`block_until_idle`].
    waiting: Mutex<Vec<mpsc::Sender<()>>>,
    pacer: Mutex<Option<Pacer>>,
}

static CLOCK: LazyLock<Shared> = LazyLock::new(|| {
    std::thread::spawn(drive);
    Shared {
        elapsed: watch::Sender::default(),
        started: SystemTime::now(),
        wall: Mutex::new(UNIX_EPOCH),
        followers: Mutex::default(),
        coarse_until: Mutex::default(),
        waiting: Mutex::default(),
        pacer: Mutex::default(),
    }
});

thread_local! {
    /// How far this thread's runtime has advanced.
    static PROGRESS: RefCell<Weak<Mutex<Duration>>> = RefCell::default();
}

/// Runs a `#[scenario]` with paused time, alone in a process. On a shared clock, one test's work would time
/// out another's.
pub fn isolate(module: &str, function: &str, test: fn() -> LocalBoxFuture<'static, ()>) {
    // nextest starts a process for each test itself.
    if std::env::var_os(ISOLATED).is_some() || std::env::var_os("NEXTEST").is_some() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        return runtime
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap()
            .block_on(test());
    }
    let path = format!("{module}::{function}");
    let (_binary, name) = path.split_once("::").unwrap();
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .env(ISOLATED, "1")
        .output()
        .unwrap();
    let [output, errors] = [&child.stdout, &child.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    eprint!("{errors}");
    let has_passed = child.status.success() && output.contains("test result: ok. 1 passed");
    // Indented, so that its summary does not count as another test binary's.
    assert!(has_passed, "{}{}", child.status, output.replace('\n', "\n  "));
}

/// Whether the current runtime's clock is paused, as in a `#[scenario]`.
pub(super) fn is_paused() -> bool {
    let before = tokio::time::Instant::now();
    std::thread::sleep(Duration::from_micros(1));
    before == tokio::time::Instant::now()
}

/// Puts a test with paused time on the virtual clock, and returns whether it is one. Call it before waiting
/// for another thread.
pub fn enter() -> bool {
    if !is_paused() {
        return false;
    }
    follow();
    tim_environment::clock::install(Arc::new(WallClock(Duration::ZERO, Arc::default())));
    true
}

/// Makes the current runtime follow the virtual clock, which from then on stops while this thread blocks.
pub(super) fn follow() {
    if PROGRESS.with_borrow(Weak::strong_count) > 0 {
        return;
    }
    let mut elapsed = CLOCK.elapsed.subscribe();
    let mut applied = *elapsed.borrow_and_update();
    let progress = Arc::new(Mutex::new(applied));
    PROGRESS.set(Arc::downgrade(&progress));
    CLOCK.followers.lock().push(Arc::downgrade(&progress));
    // Tokio leaves its clock alone while a blocking task runs. This one ends with the runtime.
    let (running, ended) = mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());
    tokio::spawn(async move {
        let _running = running;
        while elapsed.changed().await.is_ok() {
            let target = *elapsed.borrow_and_update();
            tokio::time::advance(target - applied).await;
            applied = target;
            *progress.lock() = applied;
        }
    });
}

/// Runs a blocking call during which time passes for the other runtimes. This one catches up afterwards.
pub fn block_in_place<T>(call: impl FnOnce() -> T) -> T {
    let Some(progress) = PROGRESS.with_borrow(Weak::upgrade) else {
        return tokio::task::block_in_place(call);
    };
    let applied = std::mem::replace(&mut *progress.lock(), Duration::MAX);
    let result = call();
    *progress.lock() = applied;
    result
}

/// Sleeps. Timers have a lower resolution during a [`LONG_WAIT`], because steps cost more than idle nodes do.
pub(super) async fn sleep(duration: Duration) {
    if duration >= LONG_WAIT {
        let end = *CLOCK.elapsed.borrow() + duration;
        *CLOCK.coarse_until.lock() = end - Duration::from_secs(1);
    }
    tokio::time::sleep(duration).await;
}

/// Blocks until all other threads have finished what they can do without time passing.
pub fn block_until_idle() {
    let (sender, idle) = mpsc::channel();
    CLOCK.waiting.lock().push(sender);
    idle.recv_timeout(STALL_LIMIT)
        .expect("a thread never becomes idle");
}

/// Hands the clock to `pacer`, which gets the elapsed time whenever all threads are idle, and returns the
/// length of the next step. No time passes while it runs, so it can wait for another process.
pub fn pace(pacer: impl FnMut(Duration) -> Duration + Send + 'static) {
    *CLOCK.pacer.lock() = Some(Box::new(pacer));
}

/// [`block_until_idle`] in a test on virtual time.
pub fn settle() {
    if PROGRESS.with_borrow(Weak::strong_count) > 0 {
        block_until_idle();
    }
}

/// The virtual wall clock, ahead by the duration and the number of seconds. No two readings are equal.
pub struct WallClock(pub Duration, pub Arc<AtomicI64>);

impl tim_environment::clock::Clock for WallClock {
    fn now(&self) -> SystemTime {
        let mut wall = CLOCK.wall.lock();
        *wall = (CLOCK.started + *CLOCK.elapsed.borrow()).max(*wall + Duration::from_micros(1));
        let step = self.1.load(Ordering::Relaxed);
        let seconds = Duration::from_secs(step.unsigned_abs());
        (if step < 0 {
            *wall - seconds
        } else {
            *wall + seconds
        }) + self.0
    }
}

/// A [`WallClock`] on a machine that reports its uptime, to which a step is an error and not the passing of
/// time.
pub struct WithUptime(pub WallClock);

impl tim_environment::clock::Clock for WithUptime {
    fn now(&self) -> SystemTime {
        tim_environment::clock::Clock::now(&self.0)
    }

    fn uptime(&self) -> Option<tim_environment::clock::Uptime> {
        Some(tim_environment::clock::Uptime {
            boot: "first".to_owned(),
            elapsed: *CLOCK.elapsed.borrow(),
        })
    }
}

fn drive() {
    let mut threads = Threads::default();
    let mut cpu_at_step = 0;
    let mut busy_since = Instant::now();
    loop {
        std::thread::sleep((busy_since.elapsed() / 4).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
        let now = *CLOCK.elapsed.borrow();
        let may_step = {
            let mut followers = CLOCK.followers.lock();
            followers.retain(|follower| follower.strong_count() > 0);
            let mut progress = followers.iter().filter_map(Weak::upgrade);
            !followers.is_empty() && progress.all(|progress| *progress.lock() >= now)
        };
        let waiting = CLOCK.waiting.lock().len();
        if !may_step && waiting == 0 && CLOCK.pacer.lock().is_none() {
            continue;
        }
        let (cpu, switches) = usage_of_others();
        // A thread that wakes an earlier one and falls asleep during the scan shows as a context switch.
        let is_idle = threads.are_asleep() && usage_of_others().1 == switches;
        if is_idle {
            busy_since = Instant::now();
        }
        if is_idle && waiting > 0 {
            for waiter in CLOCK.waiting.lock().drain(..waiting) {
                let _ = waiter.send(());
            }
        } else if let Some(pacer) = CLOCK.pacer.lock().as_mut() {
            let step = if is_idle { pacer(now) } else { Duration::ZERO };
            if may_step && !step.is_zero() {
                CLOCK.elapsed.send_replace(now + step);
            }
        } else if may_step && (is_idle || cpu - cpu_at_step >= CPU_MICROS_PER_STEP) {
            cpu_at_step = cpu;
            let is_coarse = is_idle && now < *CLOCK.coarse_until.lock();
            let steps = if is_coarse { LONG_WAIT_STEPS } else { 1 };
            CLOCK.elapsed.send_replace(now + steps * STEP);
            // Keeps the ratio to real time, which SQLite's lock waits and TCP follow.
            std::thread::sleep((steps - 1) * POLL_INTERVAL);
        }
    }
}

/// Returns the CPU time in microseconds and the voluntary context switches of all threads but this one.
#[cfg(target_os = "linux")]
fn usage_of_others() -> (i64, i64) {
    use nix::sys::resource::{UsageWho, getrusage};
    use nix::sys::time::TimeValLike as _;
    let [all, own] = [UsageWho::RUSAGE_SELF, UsageWho::RUSAGE_THREAD].map(|who| {
        let usage = getrusage(who).unwrap();
        let cpu = usage.user_time() + usage.system_time();
        (cpu.num_microseconds(), usage.voluntary_context_switches())
    });
    (all.0 - own.0, all.1 - own.1)
}

#[cfg(not(target_os = "linux"))]
fn usage_of_others() -> (i64, i64) {
    panic!("virtual time needs Linux")
}

/// A thread's open files in `/proc`.
struct Thread {
    stat: File,
    /// Names the kernel function in which the thread sleeps. It is cheaper to read, but some kernels lack it.
    wchan: Option<File>,
}

impl Thread {
    fn open(directory: &Path) -> std::io::Result<Self> {
        Ok(Self {
            stat: File::open(directory.join("stat"))?,
            wchan: File::open(directory.join("wchan")).ok(),
        })
    }

    /// Fails if the thread has ended.
    fn is_asleep(&self) -> std::io::Result<bool> {
        let mut line = [0; 40];
        if let Some(wchan) = &self.wchan {
            let length = wchan.read_at(&mut line, 0)?;
            if let b"__futex_wait" | b"futex_do_wait" | b"futex_wait_queue" | b"do_epoll_wait" | b"ep_poll" =
                &line[..length]
            {
                return Ok(true);
            }
        }
        // The line begins with "ID (NAME) STATE".
        self.stat.read_at(&mut line, 0)?;
        let name_end = line.iter().rposition(|byte| *byte == b')').unwrap();
        Ok(line[name_end + 2] == b'S')
    }
}

/// This process's threads.
#[derive(Default)]
struct Threads(Vec<Thread>);

impl Threads {
    /// Whether all threads but the caller are asleep.
    fn are_asleep(&mut self) -> bool {
        // The directory has two links, and one more for each thread.
        if std::fs::metadata(THREADS).unwrap().nlink() != self.0.len() as u64 + 2 {
            let threads = std::fs::read_dir(THREADS).unwrap().flatten();
            self.0 = threads.flat_map(|thread| Thread::open(&thread.path())).collect();
        }
        let mut awake = 0;
        for (index, thread) in self.0.iter().enumerate() {
            let Ok(is_asleep) = thread.is_asleep() else {
                self.0.clear();
                return false;
            };
            awake += usize::from(!is_asleep);
            if awake > 1 {
                // It is likely to be awake next time too.
                self.0[..=index].rotate_right(1);
                return false;
            }
        }
        true
    }
}
