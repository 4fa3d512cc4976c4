//! Builds for later steps, at the lowest priority.
//!
//! They use the processor only while a step waits, so they slow no test down. Their results are not
//! read: a later step builds again what failed here, and reports it.

use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};

/// Cargo commands that run one after the other, until this is dropped.
pub(crate) struct Background(Option<(Sender<()>, JoinHandle<()>)>);

impl Background {
    pub(crate) fn start(commands: Vec<Vec<String>>) -> Self {
        let (sender, dropped) = mpsc::channel();
        let thread = thread::spawn(move || {
            for words in commands {
                let mut nice = Command::new("nice");
                crate::set_variables(nice.args(["-n", "19", env!("CARGO")]).args(words));
                nice.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
                let Ok(mut cargo) = nice.spawn() else { return };
                while crate::cpu::try_wait_in_background(&mut cargo)
                    .is_ok_and(|status| status.is_none())
                {
                    if dropped.recv_timeout(crate::CHECK_END_EVERY)
                        != Err(RecvTimeoutError::Timeout)
                    {
                        // Fails only if cargo has just ended.
                        let _gone = cargo.kill().and_then(|()| cargo.wait());
                        return;
                    }
                }
            }
        });
        Self(Some((sender, thread)))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            thread.join().ok();
        }
    }
}
