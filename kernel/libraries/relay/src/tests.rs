//! Compares the relay with tonic's own codec, which other clients and versions use.
use crate::{decode, encode, message::Message};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use sampan_api::rpc::{self, exec_request::Input, exec_response::Output};
use tonic::{
    Code, Status, Streaming,
    body::Body,
    codec::{BufferSettings, EncodeBody},
};
use tonic_prost::ProstEncoder;

fn data(length: usize) -> Bytes {
    (0..length).map(|at| (at % 251) as u8).collect()
}

async fn by_tonic<T: Message + Clone>(messages: &[T]) -> Bytes {
    let encoder = ProstEncoder::new(BufferSettings::default());
    let body = EncodeBody::new_client(encoder, stream::iter(messages.to_vec()).map(Ok), None, None);
    body.collect().await.unwrap().to_bytes()
}

fn body(frames: Vec<Frame<Bytes>>) -> Body {
    Body::new(StreamBody::new(stream::iter(frames).map(Ok::<_, Status>)))
}

async fn decoded<T: Message>(body: Body) -> Result<Vec<T>, Status> {
    let (decoder, body) = decode::split(body);
    let messages = Streaming::new_response(decoder, body, http::StatusCode::OK, None, None);
    messages.try_collect().await
}

fn end(status: &Status) -> Frame<Bytes> {
    let mut trailers = http::HeaderMap::new();
    status.add_header(&mut trailers).unwrap();
    Frame::trailers(trailers)
}

/// Checks the wire format of a kind of message, and that its data keeps its buffer.
async fn check<T: Message + Clone + PartialEq>(with_data: fn(Bytes) -> T, other: T) {
    let large = data(100_000);
    let messages = [
        other.clone(),
        with_data(data(0)),
        with_data(data(9)),
        with_data(large.clone()),
        other,
    ];
    let sent = encode::requests(stream::iter(messages.clone()));
    assert!(sent.collect().await.unwrap().to_bytes() == by_tonic(&messages).await);

    let received = decoded::<T>(encode::responses(stream::iter(messages.clone()).map(Ok)));
    let received = received.await.unwrap();
    assert!(received == messages);
    assert_eq!(received[3].data().unwrap().1.as_ptr(), large.as_ptr());
}

#[tokio::test]
async fn messages_have_the_bytes_of_grpc_and_large_data_is_not_copied() {
    let start = rpc::ExecStart {
        pod: "p".repeat(5000),
        ..Default::default()
    };
    check::<rpc::ExecRequest>(|data| Input::Stdin(data).into(), Input::Start(start).into()).await;
    check::<rpc::ExecResponse>(|data| Output::Stdout(data).into(), Output::ExitCode(0).into()).await;
    check::<rpc::ExecResponse>(|data| Output::Stderr(data).into(), Output::StdinWritten(5000).into()).await;
    let first = rpc::PortForwardRequest {
        data: data(60_000),
        check_only: true,
        ..Default::default()
    };
    check(rpc::PortForwardRequest::from, first).await;
    check(|data| rpc::PortForwardResponse { data }, Default::default()).await;
    check(|data| rpc::LogsResponse { data }, Default::default()).await;
}

#[tokio::test]
async fn data_arrives_whole_and_in_order_wherever_frames_end() {
    let sent = [
        Output::Stdout(data(4100)),
        Output::Stderr(data(4200)),
        Output::Stdout(data(3)),
        Output::ExitCode(7),
    ];
    let wire = by_tonic(&sent.clone().map(rpc::ExecResponse::from)).await;
    for size in (1..20).chain(4100..4120).chain([wire.len()]) {
        let frames = wire.chunks(size).map(|frame| Frame::data(wire.slice_ref(frame)));
        let frames = frames.chain([end(&Status::ok(""))]).collect();
        let mut joined = Vec::new();
        for response in decoded::<rpc::ExecResponse>(body(frames)).await.unwrap() {
            match (joined.last_mut(), response.output.unwrap()) {
                (Some(Output::Stdout(last)), Output::Stdout(next))
                | (Some(Output::Stderr(last)), Output::Stderr(next)) => *last = [&last[..], &next].concat().into(),
                (_, output) => joined.push(output),
            }
        }
        assert!(joined == sent, "frames of {size} bytes");
    }
}

#[tokio::test]
async fn a_stream_that_ends_within_a_message_fails() {
    let wire = by_tonic(&[rpc::LogsResponse { data: data(5000) }]).await;
    for length in [3, 8, 100] {
        for (status, code) in [
            (None, Code::Internal),
            (Some(Status::ok("")), Code::Internal),
            (Some(Status::permission_denied("")), Code::PermissionDenied),
        ] {
            let frames = [Frame::data(wire.slice(..length))].into_iter();
            let frames = frames.chain(status.as_ref().map(end)).collect();
            assert_eq!(
                decoded::<rpc::LogsResponse>(body(frames)).await.unwrap_err().code(),
                code
            );
        }
    }
}

#[tokio::test]
async fn small_messages_share_a_frame_and_an_error_ends_the_response() {
    let line = || Ok(rpc::LogsResponse { data: data(80) });
    let messages = stream::iter([line(), line(), Err(Status::aborted("lost")), line()]);
    let frames: Vec<_> = BodyStream::new(encode::responses(messages))
        .try_collect()
        .await
        .unwrap();
    assert_eq!(frames.len(), 2);
    assert_eq!(frames[0].data_ref().unwrap().len(), 2 * 87);
    let status = Status::from_header_map(frames[1].trailers_ref().unwrap()).unwrap();
    assert_eq!((status.code(), status.message()), (Code::Aborted, "lost"));
}

#[tokio::test]
async fn an_error_fails_the_body_of_a_request() {
    let messages = [Ok(rpc::PortForwardRequest::from(data(9))), Err(Status::cancelled(""))];
    let sent = encode::try_requests(stream::iter(messages));
    assert_eq!(sent.collect().await.unwrap_err().code(), Code::Aborted);
}

#[tokio::test]
async fn the_buffer_of_a_reader_grows_up_to_its_limit() {
    let sent = data(200_000);
    let chunks = crate::read(std::io::Cursor::new(sent.clone()), 64 << 10);
    let chunks: Vec<Bytes> = chunks.try_collect().await.unwrap();
    assert_eq!(
        Vec::from_iter(chunks.iter().take(4).map(|chunk| chunk.len() >> 10)),
        [8, 32, 64, 64]
    );
    let mut written = Vec::new();
    let chunks = stream::iter(chunks).map(Ok::<_, ()>);
    crate::write(chunks, |chunk| chunk, &mut written).await.unwrap();
    assert!(written == sent);
}
