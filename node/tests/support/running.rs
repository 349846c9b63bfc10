//! A running node, as a process or in the test's own.

use super::WAIT_TIMEOUT;
use super::in_process::{InProcess, Order};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use std::process::Child;
use std::time::Duration;

pub(super) enum Running {
    Process(Child),
    InProcess(InProcess),
}

impl Running {
    pub(super) fn pid(&self) -> u32 {
        match self {
            Self::Process(process) => process.id(),
            Self::InProcess(_) => panic!("a test with paused time starts no process"),
        }
    }

    /// Returns from a pause only once it has taken effect.
    pub(super) fn order(&self, order: Order) {
        if let Self::InProcess(node) = self {
            return node.order(order);
        }
        let pid = Pid::from_raw(self.pid().cast_signed());
        match order {
            Order::Drain => kill(pid, Signal::SIGTERM).unwrap(),
            Order::Resume => kill(pid, Signal::SIGCONT).unwrap(),
            Order::Pause => {
                kill(pid, Signal::SIGSTOP).unwrap();
                waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
            }
        }
    }

    pub(super) fn crash(self) {
        match self {
            Self::Process(mut process) => drop((process.kill(), process.wait())),
            Self::InProcess(node) => drop(node.end()),
        }
    }

    /// Waits until the node has ended by itself.
    pub(super) async fn until_ended(&mut self) {
        let mut has_ended = || match self {
            Self::Process(process) => process.try_wait().unwrap().is_some(),
            Self::InProcess(node) => node.has_ended(),
        };
        let ended = async {
            while !has_ended() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, ended)
            .await
            .expect("the node ends");
    }

    /// Returns the exit code of a node that has ended.
    pub(super) fn exit_code(self) -> Option<i32> {
        match self {
            Self::Process(mut process) => process.wait().unwrap().code(),
            Self::InProcess(node) => Some(i32::from(!node.end())),
        }
    }
}
