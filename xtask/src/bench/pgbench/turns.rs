//! Several runs of pgbench that take turns of some milliseconds.
//!
//! The speed of a virtual machine changes by a third from one second to the next, which hides a difference of a fifth between two
//! runs. Here all runs meet the same machine: each pgbench is stopped while another has its turn. That suits only scripts that leave a
//! server nothing to do afterwards, or its work would be charged to the others.

use std::path::Path;
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use super::{At, RUN_GRACE, Run, checked, figure, transactions};
use crate::bench::result::Sample;
use crate::peer::tied_to_this_task;

/// Long beside a statement, and beside the time in which the processor's caches fill.
const TURN: Duration = Duration::from_millis(40);
/// Long enough to connect.
const FIRST_TURN: Duration = Duration::from_millis(200);
/// pgbench's own limit, which is never reached.
const NO_END_SECONDS: u32 = 86_400;

/// Gives each run so many seconds. The samples are transactions a second.
pub fn run(tools: &Path, runs: &[(At, Run)], seconds: u32) -> Result<Vec<Result<Sample>>> {
    let start = |(at, run): &(At, Run)| Running::start(tools, at, *run);
    let mut all: Vec<Running> = runs.iter().map(start).collect::<Result<_>>()?;
    let wanted = Duration::from_secs(seconds.into());
    while all.iter().any(|running| running.time < wanted) {
        for running in &mut all {
            running.take_turn(TURN)?;
        }
    }
    Ok(all.into_iter().map(Running::finish).collect())
}

struct Running {
    pgbench: Child,
    /// Of all its turns.
    time: Duration,
    _script: NamedTempFile,
}

impl Running {
    fn start(tools: &Path, at: &At, run: Run) -> Result<Running> {
        let (arguments, _script) = run.arguments(NO_END_SECONDS)?;
        let pgbench = tied_to_this_task(&tools.join("pgbench"), "KILL")
            .args(arguments)
            .arg(&at.dsn)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut running = Running {
            pgbench,
            time: Duration::ZERO,
            _script,
        };
        running.take_turn(FIRST_TURN)?;
        Ok(running)
    }

    fn take_turn(&mut self, length: Duration) -> Result<()> {
        let began = Instant::now();
        self.signal(Signal::CONT)?;
        sleep(length);
        self.signal(Signal::STOP)?;
        self.time += began.elapsed();
        Ok(())
    }

    fn finish(mut self) -> Result<Sample> {
        // That is how its own limit ends it.
        self.signal(Signal::ALARM)?;
        self.signal(Signal::CONT)?;
        let began = Instant::now();
        while self.pgbench.try_wait()?.is_none() {
            if began.elapsed() > RUN_GRACE {
                self.pgbench.kill()?;
            }
            sleep(TURN / 10);
        }
        let output = checked(self.pgbench.wait_with_output()?)?;
        let connecting = figure(&output, "initial connection time = ");
        let connecting = connecting.context("pgbench printed no time for connecting")? / 1e3;
        // Beyond its first turn that includes the turns of others.
        let seconds = self.time.as_secs_f64() - connecting.min(FIRST_TURN.as_secs_f64());
        Ok((transactions(&output)? / seconds).into())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.pgbench), signal)?)
    }
}
