//! A connection to a shim for one session. The shim ends the session when it closes, also if the agent is killed.
use crate::{CallError, connection::dial};
use sampan_shim::{
    Call, Descriptor, Event, MAX_LINE, Message, Opened, Outcome, Reply, Request, SessionRequest, descriptors,
};
use std::{collections::HashMap, io, os::fd::OwnedFd, path::Path};
use tokio::{
    io::{AsyncWriteExt, Interest},
    net::unix::{OwnedReadHalf, OwnedWriteHalf},
    sync::Mutex,
};

/// An open session.
pub struct Session {
    pub opened: Opened,
    pub streams: HashMap<Descriptor, OwnedFd>,
    pub control: SessionControl,
    pub events: SessionEvents,
}

impl Session {
    /// Opens a session at the shim of `dir`.
    ///
    /// # Errors
    /// The shim's error, or that the shim is gone.
    pub async fn open(dir: &Path, request: SessionRequest) -> Result<Self, CallError> {
        let (socket, writer) = dial(dir).await.map_err(|_| CallError::Gone)?.into_split();
        let control = SessionControl(Mutex::new(writer));
        let mut events = SessionEvents {
            socket,
            unread: Vec::new(),
            descriptors: Vec::new(),
        };

        control.send(request).await;
        let Ok(Message::Reply { result, .. }) = events.next().await else {
            return Err(CallError::Gone);
        };

        match result {
            Outcome::Ok(Reply::Opened(opened)) if opened.descriptors.len() == events.descriptors.len() => {
                let streams = opened
                    .descriptors
                    .iter()
                    .copied()
                    .zip(events.descriptors.drain(..))
                    .collect();
                Ok(Session {
                    opened,
                    streams,
                    control,
                    events,
                })
            }
            Outcome::Ok(_) => Err(CallError::Gone),
            Outcome::Error(error) => Err(error.into()),
        }
    }
}

/// The sending half of a session's connection.
pub struct SessionControl(Mutex<OwnedWriteHalf>);

impl SessionControl {
    /// Sends a request without waiting for its reply. [`SessionEvents`] notices a shim that is gone.
    pub async fn send(&self, request: SessionRequest) {
        let request = Request::Session(request);
        if let Ok(mut line) = serde_json::to_vec(&Call { id: 1, request }) {
            line.push(b'\n');
            let _ = self.0.lock().await.write_all(&line).await;
        }
    }
}

/// The receiving half of a session's connection.
pub struct SessionEvents {
    socket: OwnedReadHalf,
    unread: Vec<u8>,
    descriptors: Vec<OwnedFd>,
}

impl SessionEvents {
    /// Waits for the end of the process, and returns its exit code.
    ///
    /// # Errors
    /// If the shim closes the connection before.
    pub async fn exit_code(&mut self) -> io::Result<i32> {
        loop {
            if let Message::Event(Event::SessionEnded(code)) = self.next().await? {
                return Ok(code);
            }
        }
    }

    async fn next(&mut self) -> io::Result<Message> {
        let mut chunk = [0; 1024];
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                return Ok(serde_json::from_slice(self.unread.drain(..=end).as_slice())?);
            }
            let socket = self.socket.as_ref();
            let receive = || descriptors::receive(socket, &mut chunk, &mut self.descriptors);
            let length = socket.async_io(Interest::READABLE, receive).await?;
            if length == 0 || self.unread.len() > MAX_LINE {
                return Err(io::Error::other("the pod's shim closed the connection"));
            }
            self.unread.extend_from_slice(&chunk[..length]);
        }
    }
}
