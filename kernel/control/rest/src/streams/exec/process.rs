//! One call of `Runtime.Exec`: keeps the input within its window, and turns the process's end into a Status.
use crate::{
    backend::Backend,
    streams::chunks::{QUEUE_LENGTH, Writes, copy_chunks},
};
use bytes::Bytes;
use sampan_api::{
    ApiError,
    rpc::{self, exec_request, exec_response},
};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Most bytes of a terminal size that is not complete yet.
const MAX_SIZE_BYTES: usize = 256;

pub enum Input {
    Stdin(Bytes),
    CloseStdin,
    /// A part of a sequence of JSON objects.
    Resize(Bytes),
}

pub enum Output {
    Stdout(Bytes),
    Stderr(Bytes),
    /// The last output.
    Status(Bytes),
}

pub struct Process {
    /// The session ends when this is dropped.
    requests: mpsc::Sender<rpc::ExecRequest>,
    responses: Streaming<rpc::ExecResponse>,
    has_stdin: bool,
    /// Kubernetes sends no exit code to an attached client, and `kubectl run` would treat one as a failure to attach.
    is_attached: bool,
    /// The version of Kubernetes' protocol, from 1 to 5.
    version: u8,
}

impl Process {
    pub async fn start(api: &Backend, start: rpc::ExecStart, version: u8) -> Result<Self, ApiError> {
        let has_stdin = start.stdin;
        let is_attached = matches!(start.process, Some(rpc::exec_start::Process::Attach(_)));
        let (requests, queued) = mpsc::channel(QUEUE_LENGTH);
        // Cannot fail: the queue is empty, and its receiver is alive.
        let _ = requests.try_send(rpc::ExecRequest::from(exec_request::Input::Start(start)));
        let responses = sampan_relay::exec(api.clone(), ReceiverStream::new(queued));
        let responses = responses.await?.into_inner();
        Ok(Process {
            requests,
            responses,
            has_stdin,
            is_attached,
            version,
        })
    }

    /// Queues an input for [`Process::run`], in chunks of bounded size.
    pub async fn send(queue: &mpsc::Sender<Input>, input: Input) -> Option<()> {
        match input {
            Input::Stdin(data) => {
                for chunk in copy_chunks(&data) {
                    queue.send(Input::Stdin(chunk)).await.ok()?;
                }
                Some(())
            }
            other => queue.send(other).await.ok(),
        }
    }

    /// Copies both directions until the process ends. Returns `None` if the client is gone before.
    pub async fn run(
        mut self,
        mut inputs: mpsc::Receiver<Input>,
        writes: &Writes,
        encode: impl Fn(&Output) -> Option<Bytes>,
    ) -> Option<()> {
        let window = Semaphore::new(rpc::STDIN_WINDOW);
        let input = async {
            // If the node takes no more input, its responses say why.
            send_inputs(&mut inputs, &self.requests, &window, self.has_stdin).await;
            std::future::pending().await
        };

        let output = async {
            loop {
                let output = match self.responses.message().await.map(|it| it.map(|it| it.output)) {
                    Ok(Some(Some(exec_response::Output::Stdout(data)))) => Output::Stdout(data),
                    Ok(Some(Some(exec_response::Output::Stderr(data)))) => Output::Stderr(data),
                    Ok(Some(Some(exec_response::Output::StdinWritten(count)))) => {
                        let unacknowledged = rpc::STDIN_WINDOW - window.available_permits();
                        window.add_permits(unacknowledged.min(count as usize));
                        continue;
                    }
                    Ok(Some(Some(exec_response::Output::ExitCode(_)))) if self.is_attached => {
                        status(Ok(0), self.version)
                    }
                    Ok(Some(Some(exec_response::Output::ExitCode(code)))) => status(Ok(code), self.version),
                    Ok(Some(Some(exec_response::Output::Detached(_)))) => status(Ok(0), self.version),
                    Ok(Some(None)) => continue,
                    Ok(None) => status(Err(ApiError::unavailable("the session was cut off")), self.version),
                    Err(error) => status(Err(error.into()), self.version),
                };

                if let Some(message) = encode(&output) {
                    writes.send(message).await.ok()?;
                }
                if matches!(output, Output::Status(_)) {
                    return Some(());
                }
            }
        };

        tokio::select! {
            never = input => never,
            ended = output => ended,
        }
    }
}

async fn send_inputs(
    inputs: &mut mpsc::Receiver<Input>,
    requests: &mpsc::Sender<rpc::ExecRequest>,
    window: &Semaphore,
    mut stdin_is_open: bool,
) -> Option<()> {
    let mut sizes = Vec::new();
    loop {
        let request = match inputs.recv().await? {
            Input::Stdin(_) | Input::CloseStdin if !stdin_is_open => continue,
            Input::Stdin(data) => {
                window.acquire_many(data.len() as u32).await.ok()?.forget();
                exec_request::Input::Stdin(data)
            }
            Input::CloseStdin => {
                stdin_is_open = false;
                exec_request::Input::CloseStdin(true)
            }
            Input::Resize(data) => match last_size(&mut sizes, &data) {
                Some(size) => exec_request::Input::Resize(size),
                None => continue,
            },
        };
        requests.send(request.into()).await.ok()?;
    }
}

/// Adds `data` to the `unread` text, and takes all complete sizes from it.
fn last_size(unread: &mut Vec<u8>, data: &[u8]) -> Option<rpc::TerminalSize> {
    #[derive(Deserialize)]
    struct Size {
        #[serde(alias = "Width")]
        width: u32,
        #[serde(alias = "Height")]
        height: u32,
    }
    let text = [unread.as_slice(), data].concat();
    unread.clear();
    let mut sizes = serde_json::Deserializer::from_slice(&text).into_iter::<Size>();
    let mut last = None;
    loop {
        let rest = &text[sizes.byte_offset()..];
        match sizes.next() {
            Some(Ok(Size { width, height })) => last = Some(rpc::TerminalSize { width, height }),
            Some(Err(error)) if error.is_eof() && rest.len() < MAX_SIZE_BYTES => {
                unread.extend(rest);
                return last;
            }
            _ => return last,
        }
    }
}

/// Before version 4, the channel has the text of a failure, and nothing for a success.
fn status(exit_code: Result<i32, ApiError>, version: u8) -> Output {
    let status = match exit_code {
        Ok(0) => json!({"metadata": {}, "status": "Success"}),
        Ok(code) => json!({
            "metadata": {},
            "status": "Failure",
            "message": format!("command terminated with non-zero exit code: exit status {code}"),
            "reason": "NonZeroExitCode",
            "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
        }),
        Err(error) => {
            json!({"metadata": {}, "status": "Failure", "message": error.message, "reason": error.reason.as_str()})
        }
    };
    Output::Status(match version {
        4.. => status.to_string().into(),
        _ => status["message"].as_str().unwrap_or_default().to_owned().into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_may_be_split_and_joined() {
        let mut unread = Vec::new();
        let mut read = |text: &str| last_size(&mut unread, text.as_bytes()).map(|size| (size.width, size.height));
        assert_eq!(
            read("{\"Width\":1,\"Height\":2}\n{\"Width\":3,\"Height\":4}\n{\"Wid"),
            Some((3, 4))
        );
        assert_eq!(read("th\":5,"), None);
        assert_eq!(read("\"Height\":6}"), Some((5, 6)));
        assert_eq!(read("nonsense"), None);
        assert_eq!(read(&format!("{{\"{}", "a".repeat(MAX_SIZE_BYTES))), None);
        assert_eq!(read("{\"width\":7,\"height\":8}"), Some((7, 8)));
    }
}
