//! `pods/exec` and `pods/attach`: translates the channels of WebSocket and the streams of SPDY to `Runtime.Exec`.
mod process;

use super::{
    channels::{self, Channels},
    chunks::{QUEUE_LENGTH, Reads, Writes},
    connection::{Connection, Handshake, Transport},
    spdy::{self, Event},
};
use crate::{backend::Backend, query::Query, response::Response, target::Target};
use futures::StreamExt;
use process::{Input, Output, Process};
use sampan_api::{
    ApiError,
    rpc::{self, exec_start},
};
use std::time::Duration;
use tokio::sync::mpsc;

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const RESIZE: u8 = 4;
/// In `v5.channel.k8s.io`, a message on this channel closes the channel that it names.
const CLOSE: u8 = 255;

/// The header `streamType` of each channel's stream in SPDY.
const STREAM_TYPES: [&str; 5] = ["stdin", "stdout", "stderr", "error", "resize"];
const SPDY_PROTOCOLS: &[&str] = &[
    "v4.channel.k8s.io",
    "v3.channel.k8s.io",
    "v2.channel.k8s.io",
    "channel.k8s.io",
];
/// Time for a client of SPDY to open its streams.
const STREAMS_TIMEOUT: Duration = Duration::from_secs(30);

/// The size of a new terminal until the client sends its own.
const FIRST_SIZE: rpc::TerminalSize = rpc::TerminalSize { width: 80, height: 24 };

/// The channels that the client uses, by their numbers.
type Wanted = [bool; 5];

/// Starts the process before the upgrade, so that a refusal is an HTTP status.
pub async fn serve<B>(api: Backend, target: &Target, mut request: http::Request<B>) -> Result<Response, ApiError> {
    let query = Query::of(request.uri());
    let [stdin, stdout, stderr, tty] = ["stdin", "stdout", "stderr", "tty"].map(|name| query.is_set(name));
    if !(stdin || stdout || stderr) {
        return Err(ApiError::bad_request(
            "you must specify at least 1 of stdin, stdout, stderr",
        ));
    }

    let transport = Transport::required(request.headers())?;
    let supported = match transport {
        Transport::WebSocket => channels::PROTOCOLS,
        Transport::Spdy => SPDY_PROTOCOLS,
    };
    let handshake = Handshake::new(&mut request, transport, supported)?;

    let is_command = target.subresource == "exec";
    let args: Vec<String> = query.all("command").map(str::to_owned).collect();
    if is_command && args.is_empty() {
        return Err(ApiError::bad_request(
            "you must specify at least one command for the container",
        ));
    }

    let start = rpc::ExecStart {
        namespace: target.namespace.clone(),
        pod: target.name.clone(),
        container: query.text("container").to_owned(),
        process: Some(if is_command {
            exec_start::Process::Command(rpc::ExecCommand { args, tty })
        } else {
            exec_start::Process::Attach(rpc::ExecAttach { replay: false })
        }),
        stdin,
        size: (tty && is_command).then_some(FIRST_SIZE),
    };

    let protocol = handshake.protocol;
    let version = protocol
        .strip_prefix('v')
        .and_then(|rest| rest.get(..1)?.parse().ok())
        .unwrap_or(1);
    let process = Process::start(&api, start, version).await?;

    let wanted = [stdin, stdout, stderr && !tty, true, tty && version >= 3];
    Ok(handshake.accept(move |mut connection| async move {
        let Connection { reads, writes, .. } = &mut connection;
        let writes = &*writes;
        tokio::select! {
            _ = async {
                match transport {
                    Transport::WebSocket => over_websocket(process, wanted, Channels::of(protocol), reads, writes).await,
                    Transport::Spdy => over_spdy(process, wanted, reads, writes).await,
                }
            } => {}
            () = writes.closed() => {}
        }
        connection.close().await;
    }))
}

/// Returns the channel of an output, if the client wants it.
fn channel_of(output: &Output, wanted: Wanted) -> Option<(u8, &[u8])> {
    let (channel, data) = match output {
        Output::Stdout(data) => (STDOUT, data),
        Output::Stderr(data) => (STDERR, data),
        Output::Status(data) => (STATUS, data),
    };
    (wanted[usize::from(channel)] && !data.is_empty()).then_some((channel, &data[..]))
}

async fn over_websocket(
    process: Process,
    wanted: Wanted,
    channels: Channels,
    reads: &mut Reads,
    writes: &Writes,
) -> Option<()> {
    // Clients take an empty message as the sign that the session is open.
    let first = [STDOUT, STDERR, STATUS]
        .into_iter()
        .find(|channel| wanted[usize::from(*channel)])?;
    writes.send(channels.encode(first, &[])).await.ok()?;

    let (input, inputs) = mpsc::channel(QUEUE_LENGTH);
    let read = async {
        loop {
            let next = match channels.decode(&reads.next().await?) {
                Some((STDIN, data)) => Input::Stdin(data),
                Some((RESIZE, data)) => Input::Resize(data),
                Some((CLOSE, data)) if data[..] == [STDIN] => Input::CloseStdin,
                _ => continue,
            };
            Process::send(&input, next).await?;
        }
    };

    let encode = move |output: &Output| channel_of(output, wanted).map(|(to, data)| channels.encode(to, data));
    tokio::select! {
        gone = read => gone,
        ended = process.run(inputs, writes, encode) => ended,
    }
}

async fn over_spdy(process: Process, wanted: Wanted, reads: &mut Reads, writes: &Writes) -> Option<()> {
    let mut session = spdy::Session::new(reads, writes);
    let (input, inputs) = mpsc::channel(QUEUE_LENGTH);

    // Streams have odd ids, so 0 stands for none.
    let mut streams = [0; 5];
    let open = async {
        while streams
            .iter()
            .zip(wanted)
            .any(|(stream, is_wanted)| is_wanted && *stream == 0)
        {
            match session.next().await? {
                Event::Opened(stream, headers) => {
                    match STREAM_TYPES.iter().position(|name| *name == headers.get("streamType")) {
                        Some(channel) if streams[channel] == 0 => {
                            streams[channel] = stream;
                            session.accept(stream).await?;
                        }
                        _ => session.refuse(stream).await?,
                    }
                }
                early => pass_on(early, streams, &input).await?,
            }
        }
        Some(())
    };
    tokio::time::timeout(STREAMS_TIMEOUT, open).await.ok()??;

    let read = async {
        loop {
            match session.next().await? {
                Event::Opened(stream, _) => session.refuse(stream).await?,
                event => pass_on(event, streams, &input).await?,
            }
        }
    };
    let encode =
        move |output: &Output| channel_of(output, wanted).map(|(to, data)| spdy::data(streams[usize::from(to)], data));
    tokio::select! {
        gone = read => return gone,
        ended = process.run(inputs, writes, encode) => ended?,
    }

    for stream in streams.into_iter().filter(|stream| *stream != 0) {
        writes.send(spdy::finish(stream)).await.ok()?;
    }
    Some(())
}

/// Returns `None` if the session is over.
async fn pass_on(event: Event, streams: [u32; 5], input: &mpsc::Sender<Input>) -> Option<()> {
    let is = |stream: u32, channel: u8| stream == streams[usize::from(channel)];
    let next = match event {
        Event::Data(stream, data) if is(stream, STDIN) => Input::Stdin(data),
        Event::Data(stream, data) if is(stream, RESIZE) => Input::Resize(data),
        Event::Finished(stream) if is(stream, STDIN) => Input::CloseStdin,
        // Clients reset their streams when they give up. The process must not take that for the end of its input.
        Event::Reset(stream) if streams.contains(&stream) => return None,
        _ => return Some(()),
    };
    Process::send(input, next).await
}
