//! Async client of a keeper, the process that holds dormant pods in place of their shims. One connection serves all its pods.
use crate::connection::{CallError, ReplySender, ShimEvent, dial, read_line, reply};
use parking_lot::Mutex;
use sampan_keeper::protocol::{Activity, Call, Message, Request};
use sampan_shim::{Event, Reply};
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::HashMap,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncWriteExt, BufReader},
    net::UnixStream,
    sync::{OnceCell, mpsc, oneshot},
    task::AbortHandle,
    time::timeout,
};

/// Time in which a keeper names its pods. It is long, since all pods of a keeper that does not answer are restarted.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// A pod's uid, a request about it, and the receiver of the reply.
type QueuedCall = (String, Request, ReplySender);

/// A connection to a keeper.
pub struct Keeper {
    /// The name of its directory, of its cgroup and of its veth pair.
    pub id: String,
    /// Set once nothing of the keeper is left on the machine.
    pub removed: OnceCell<()>,
    pub(crate) pods: Arc<Mutex<HashMap<String, KeptPod>>>,
    calls: mpsc::UnboundedSender<QueuedCall>,
    task: AbortHandle,
}

#[derive(Default)]
pub(crate) struct KeptPod {
    pub on_event: Option<Box<dyn Fn(ShimEvent) + Send>>,
    /// `None` unless its container runs.
    pub activity: Option<Activity>,
}

impl KeptPod {
    fn notify(&self, event: ShimEvent) {
        if let Some(on_event) = &self.on_event {
            on_event(event);
        }
    }
}

impl Keeper {
    /// Connects to the keeper of a directory below `parent`, and learns its pods. Their wakes are added to `wakes`.
    pub(crate) async fn connect(parent: &Path, id: String, wakes: Arc<AtomicU64>) -> io::Result<Arc<Self>> {
        let stream = dial(&parent.join(&id)).await?;
        let (calls, queue) = mpsc::unbounded_channel();
        let connection = Connection {
            pods: Arc::default(),
            waiting: Mutex::default(),
            wakes,
        };
        let keeper = Keeper {
            id,
            removed: OnceCell::new(),
            pods: connection.pods.clone(),
            calls,
            task: spawn_loop(connection.run(stream, queue)).abort_handle(),
        };
        let listed = timeout(CONNECT_TIMEOUT, keeper.call("", Request::Pods)).await?;
        listed.map_err(io::Error::other)?;
        Ok(Arc::new(keeper))
    }

    /// Sends a request about a pod, and waits for the reply.
    ///
    /// # Errors
    /// The keeper's error, or that the keeper is gone.
    pub async fn call(&self, uid: &str, request: Request) -> Result<Reply, CallError> {
        let (answer, wait) = oneshot::channel();
        let call = (uid.to_owned(), request, answer);
        self.calls.send(call).map_err(|_| CallError::Gone)?;
        wait.await.map_err(|_| CallError::Gone)?
    }

    pub fn is_closed(&self) -> bool {
        self.calls.is_closed()
    }

    /// Closes the connection. A keeper without pods then ends.
    pub(crate) fn close(&self) {
        self.task.abort();
    }
}

struct Connection {
    pods: Arc<Mutex<HashMap<String, KeptPod>>>,
    waiting: Mutex<HashMap<u64, ReplySender>>,
    wakes: Arc<AtomicU64>,
}

impl Connection {
    /// Reads while it writes, since the messages of thousands of pods fill the socket in both directions.
    async fn run(self, mut stream: UnixStream, mut queue: mpsc::UnboundedReceiver<QueuedCall>) {
        let (reader, mut writer) = stream.split();
        let read = async {
            let mut reader = BufReader::new(reader);
            let mut line = Vec::new();
            while let Ok(true) = read_line(&mut reader, &mut line).await {
                match serde_json::from_slice(&std::mem::take(&mut line)) {
                    Ok(message) => _ = self.take(message),
                    // A newer keeper may send messages that this agent does not know.
                    Err(error) => tracing::debug!(%error, "unknown message from a keeper"),
                }
            }
        };

        let write = async {
            let mut id = 0;
            while let Some((pod, request, answer)) = queue.recv().await {
                id += 1;
                let Ok(mut text) = serde_json::to_vec(&Call { id, pod, request }) else {
                    continue;
                };
                text.push(b'\n');
                self.waiting.lock().insert(id, answer);
                if writer.write_all(&text).await.is_err() {
                    return;
                }
            }
        };

        tokio::select! {
            () = read => {}
            () = write => {}
        }

        // Before the events, so that no pod gets this keeper again.
        queue.close();
        for pod in self.pods.lock().values_mut() {
            pod.activity = None;
            pod.notify(ShimEvent::Closed);
        }
    }

    /// Returns `None` for a message about an unknown call or pod.
    fn take(&self, message: Message) -> Option<()> {
        let mut pods = self.pods.lock();
        match message {
            Message::Reply { id, result } => reply(self.waiting.lock().remove(&id)?, result),
            Message::Pods(uids) => pods.extend(uids.into_iter().map(|uid| (uid, KeptPod::default()))),
            Message::Event { pod, event } => {
                let pod = pods.get_mut(&pod)?;
                pod.activity.take_if(|_| matches!(event, Event::Exited(_)));
                pod.notify(ShimEvent::Event(event));
            }
            Message::Activity { pod, activity } => {
                let pod = pods.get_mut(&pod)?;
                let wakes = activity.wakes;
                if let Some(before) = pod.activity.replace(activity) {
                    self.wakes
                        .fetch_add(wakes.saturating_sub(before.wakes), Ordering::Relaxed);
                }
                pod.notify(ShimEvent::Activity);
            }
        }
        Some(())
    }
}
