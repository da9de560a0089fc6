//! `exec` and `attach`: connects a gRPC stream to the streams of a process, which the pod's shim hands over.
mod input;
mod output;

use super::ResponseStream;
use crate::{
    node::Node,
    runtime::{CallError, Session},
};
use sampan_api::{
    ApiError, Key, Reason,
    rpc::{self, exec_request::Input, exec_response::Output},
};
use sampan_shim::{AttachSession, Descriptor, ErrorKind, ExecSession, SessionRequest, WindowSize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

/// Responses that may wait for the client.
const QUEUE_LENGTH: usize = 4;

/// Opens a session, and serves it until its process ends or the client is gone.
///
/// # Errors
/// If the container does not run, or the command cannot be started.
pub async fn exec(
    node: &Node,
    mut requests: Streaming<rpc::ExecRequest>,
) -> Result<ResponseStream<rpc::ExecResponse>, Status> {
    let Some(Input::Start(start)) = requests.message().await?.and_then(|first| first.input) else {
        return Err(ApiError::bad_request("the first message must be `start`").into());
    };
    let session = open(node, &start).await?;
    let (sender, responses) = mpsc::channel(QUEUE_LENGTH);
    sampan_tasks::spawn(async move {
        let client = Client(sender);
        let last = tokio::select! {
            last = serve(&start, session, requests, &client) => last,
            () = client.0.closed() => return,
        };
        let _ = client.0.send(last.map(Into::into).map_err(Into::into)).await;
    });
    Ok(Box::pin(ReceiverStream::new(responses)))
}

/// The stream of responses.
struct Client(mpsc::Sender<Result<rpc::ExecResponse, Status>>);

impl Client {
    async fn send(&self, output: Output) {
        // The session's task ends by itself when the client is gone.
        let _ = self.0.send(Ok(output.into())).await;
    }
}

async fn open(node: &Node, start: &rpc::ExecStart) -> Result<Session, ApiError> {
    let pod = &start.pod;
    let view = node.views.get(&start.namespace, pod);
    let view = view.ok_or_else(|| ApiError::not_found(&Key::new("pods", &start.namespace, pod)))?;
    let container = super::logs::container(&view, pod, &start.container)?;

    let not_running = || {
        let message = format!(
            "container {} in pod {pod} is not running: `sampan describe pod {pod}` shows why",
            container.name
        );
        ApiError::new(Reason::Conflict, message)
    };
    if !container.alive {
        return Err(not_running());
    }

    if node.keepers.of(&view.uid).is_some() {
        let message = format!("pod {pod} is dormant, so it has no exec or attach: use `sampan logs -f {pod}`");
        return Err(ApiError::bad_request(message));
    }

    let request = request(start, container.name.clone())?;
    let opened = Session::open(&node.shim_dir(&view.uid), request).await;
    opened.map_err(|error| match error {
        CallError::Gone => not_running(),
        CallError::Refused(error) => match error.kind {
            ErrorKind::NotFound => not_running(),
            ErrorKind::Conflict => ApiError::new(Reason::Conflict, error.message),
            ErrorKind::Invalid | ErrorKind::StartFailed => ApiError::bad_request(error.message),
            ErrorKind::System => ApiError::internal(error.message),
            ErrorKind::Unsupported => ApiError::bad_request(crate::runtime::OUTDATED),
        },
    })
}

fn request(start: &rpc::ExecStart, container: String) -> Result<SessionRequest, ApiError> {
    let stdin = start.stdin;
    match &start.process {
        Some(rpc::exec_start::Process::Command(command)) => Ok(SessionRequest::Exec(ExecSession {
            container,
            args: command.args.clone(),
            stdin,
            terminal: command.tty.then(|| window_size(start.size.unwrap_or_default())),
        })),
        Some(rpc::exec_start::Process::Attach(attach)) => Ok(SessionRequest::Attach(AttachSession {
            container,
            stdin,
            replay: attach.replay,
        })),
        None => Err(ApiError::bad_request("`start` must have `command` or `attach`")),
    }
}

fn window_size(size: rpc::TerminalSize) -> WindowSize {
    let [width, height] = [size.width, size.height].map(|length| u16::try_from(length).unwrap_or(u16::MAX));
    WindowSize { width, height }
}

/// Copies both directions, and returns the last response.
async fn serve(
    start: &rpc::ExecStart,
    mut session: Session,
    requests: Streaming<rpc::ExecRequest>,
    client: &Client,
) -> Result<Output, ApiError> {
    let stdin = session.streams.remove(&Descriptor::Stdin);
    let process = input::Process {
        control: session.control,
        terminal: session.streams.remove(&Descriptor::Terminal),
        keeps_stdin: session.opened.keeps_stdin,
        takes_signals: matches!(start.process, Some(rpc::exec_start::Process::Command(_))),
    };
    if let Some(size) = start.size {
        process.resize(size);
    }
    tokio::select! {
        ended = process.serve(requests, stdin, client) => ended.map(|()| Output::Detached(true)),
        code = output::send(session.streams, session.opened.logged, session.events, client) => {
            code.map(Output::ExitCode).map_err(|error| ApiError::unavailable(format!("the session was cut off: {error}")))
        }
    }
}
