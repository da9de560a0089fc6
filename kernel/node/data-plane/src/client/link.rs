//! The thread that reads the data plane's reports. When the connection ends, it finds the data plane again or starts one.
use super::{
    Shared, Status,
    connect::{self, Connection, Started},
    take_process,
};
use crate::{
    frame::Frame,
    report::{Report, State},
    rows::Rows,
};
use std::{
    io::{self, Write},
    thread,
    time::Duration,
};

/// Delay after a data plane could not start.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Time in which a new data plane serves, on a busy machine too.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The failure of a start for which the data plane gave no reason.
const ENDED: &str = "it has ended";

impl Shared {
    /// Runs until the link is closed. Returns the supervisor, if it is a child of this process.
    pub(super) fn run(&self) -> Option<Started> {
        let mut failure: Option<String> = None;
        loop {
            let unread = self.state.lock().unread.take();
            if let Some(mut connection) = unread {
                failure = self.read(&mut connection).err();
                self.questions.lock().clear();
                let is_closed = self.state.lock().is_closed;
                match connection.started {
                    Some(Started::Thread(thread)) => drop(thread.join()),
                    process @ Some(Started::Process(_)) if is_closed => return process,
                    // It may still serve, and is killed only if it does not answer the next connection.
                    Some(Started::Process(mut child)) => drop(thread::Builder::new().spawn(move || child.wait())),
                    None => {}
                }
            } else if self.state.lock().is_closed {
                return None;
            } else {
                failure = self.reconnect(failure).err().map(|error| error.to_string());
            }
        }
    }

    /// Connects to the running data plane, or starts one. `failure` says why the last one has not started.
    fn reconnect(&self, failure: Option<String>) -> io::Result<()> {
        self.state.lock().socket = None;
        if let Some((connection, mut theirs)) = connect::attach(&self.data) {
            let is_outdated = take_process(&mut theirs) != self.process;
            let mut state = self.state.lock();
            match failure.filter(|_| is_outdated) {
                Some(why) => self.upgrade_failed(&why),
                None => state.is_outdated = is_outdated,
            }
            if !state.is_closed {
                state.switch(connection, theirs, None);
            }
            return Ok(());
        }
        if let Some(why) = failure {
            self.set_status(|status| status.problem = Some(format!("the data plane cannot start: {why}")));
            let mut state = self.state.lock();
            self.closing
                .wait_while_for(&mut state, |state| !state.is_closed, RETRY_DELAY);
            if state.is_closed {
                return Ok(());
            }
        }
        self.launch()
    }

    pub(super) fn launch(&self) -> io::Result<()> {
        self.set_status(|status| status.failed_upgrade = None);
        let connection = connect::launch(self.program.as_ref(), &self.data, &self.process.log_filter)?;
        let mut state = self.state.lock();
        // A data plane that loses its agent before it has rows ends.
        if !state.is_closed {
            state.is_outdated = false;
            state.switch(connection, Rows::new(), Some(&self.process));
        }
        Ok(())
    }

    pub(super) fn upgrade_failed(&self, why: &str) {
        let message = format!(
            "the data plane of this version cannot start, so the earlier one goes on serving: {why}: see the node's log, and \
             restart the node to try again"
        );
        self.set_status(|status| status.failed_upgrade = Some(message));
    }

    pub(super) fn set_status(&self, change: impl FnOnce(&mut Status)) {
        self.status.send_if_modified(|status| {
            let before = status.clone();
            change(status);
            *status != before
        });
    }

    /// Handles frames until the connection ends.
    ///
    /// # Errors
    /// Why a data plane that this agent has started never served.
    fn read(&self, connection: &mut Connection) -> Result<(), String> {
        let socket = &connection.socket;
        let is_new = connection.started.is_some();
        let mut failure = is_new.then(|| ENDED.to_owned());
        let _ = socket.set_read_timeout(is_new.then_some(START_TIMEOUT));
        loop {
            match connection.reader.read(socket) {
                Ok(Frame::State(text)) => {
                    if failure.take().is_some() {
                        let _ = socket.set_read_timeout(None);
                    }
                    self.take_state(serde_json::from_str(&text).unwrap_or_default());
                }
                // A supervisor that gives up its start says so once, and its predecessor may still serve.
                Ok(Frame::Failed(why)) if failure.as_deref() == Some(ENDED) => failure = Some(why),
                Ok(Frame::Failed(why)) => self.set_status(|status| status.problem = Some(why)),
                Ok(Frame::Unanswered) => self.questions.lock().clear(),
                Ok(Frame::Report(text)) => self.take_report(&text),
                Ok(Frame::Log(lines)) => drop(io::stderr().write_all(lines.as_bytes())),
                // Only a worker without a supervisor sends this here.
                Ok(Frame::Ready) => self.state.lock().send(&Frame::Proceed),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(format!("it was not ready within {START_TIMEOUT:?}"));
                }
                Err(_) => return failure.map_or(Ok(()), Err),
            }
        }
    }

    fn take_state(&self, state: State) {
        self.set_status(|status| {
            if let Some(avoided) = state.avoided(&self.process.settings.own_ranges) {
                status.avoided = avoided;
            }
            (status.problem, status.failures) = (state.problem, state.failures);
        });
    }

    fn take_report(&self, text: &str) {
        match serde_json::from_str(text) {
            Ok(Report::Answer(number, answer)) => {
                let asker = self.questions.lock().remove(&number);
                let _ = asker.map(|asker| asker.send(answer));
            }
            Ok(Report::Event(event)) => drop(self.events.send(event)),
            Err(error) => tracing::debug!(%error, "the data plane has sent an unknown report"),
        }
    }
}
