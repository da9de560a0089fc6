//! The request that a spare sends to a sample component, so that the first request of its pod causes few page faults.
use super::{MainThread, connection::serve, request::WasmServer, threads::Threads};
use crate::{program::Program, spec::WorkloadSpec};
use std::{
    io::{self, Read, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    sync::Arc,
};
use tokio::{net::TcpStream, sync::watch, task::yield_now};

/// A probe stays on the main thread, however long it takes.
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: spare\r\nuser-agent: kube-probe/\r\nconnection: close\r\n\r\n";

impl MainThread {
    /// Serves one request, and drops the programs.
    pub fn warm_up(&self, programs: Vec<Program>, spec: &WorkloadSpec) -> io::Result<()> {
        // The first reading of the processor time has to find its function in the vDSO.
        drop(Threads::by_load());
        // The keeper's network has no loopback interface. The server works without the options and the address of TCP.
        let (mut client, socket) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        client.write_all(REQUEST)?;
        self.runtime.block_on(async {
            let server = WasmServer::new(programs, spec, Threads::busy_if(|| false)).map_err(io::Error::other)?;
            let (stream, (_stop, stopped)) = (TcpStream::from_std(OwnedFd::from(socket).into())?, watch::channel(()));
            serve(stream, server.clone(), stopped).await;
            while Arc::strong_count(&server) > 1 {
                yield_now().await;
            }
            io::Result::Ok(())
        })?;
        let mut answer = String::new();
        client.read_to_string(&mut answer)?;
        if !answer.starts_with("HTTP/1.1 200") {
            return Err(io::Error::other(format!(
                "the sample component has answered {answer:?}"
            )));
        }
        Ok(())
    }
}
