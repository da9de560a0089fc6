//! The body of the fuzz target `http1_response`.
use super::response::take_head;
use bytes::BytesMut;
use http::{HeaderMap, Method, StatusCode, header};

#[derive(Debug, PartialEq)]
struct Received {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: Option<HeaderMap>,
    is_reusable: bool,
    /// The number of bytes after the response.
    unread: usize,
}

/// Returns whether the input begins with a whole response to a GET.
///
/// # Panics
/// If the meaning of a response depends on the sizes of the reads.
pub fn http1_response(input: &[u8]) -> bool {
    let [is_whole, _] = [Method::GET, Method::HEAD].map(|method| {
        let whole = receive(input, input.len().max(1), &method);
        for size in [1, 7] {
            // The limit on the line before a chunk holds only while that line is incomplete, so small reads may fail alone.
            if let Some(split) = receive(input, size, &method) {
                assert_eq!(Some(split), whole);
            }
        }
        whole.is_some()
    });
    is_whole
}

/// Reads a response from a backend that sends `size` bytes at a time, and then closes the connection.
fn receive(input: &[u8], size: usize, method: &Method) -> Option<Received> {
    let mut reads = input.chunks(size);
    let mut buffer = BytesMut::new();
    let mut head = loop {
        buffer.extend_from_slice(reads.next()?);
        if let Some(head) = take_head(&mut buffer, method).ok()? {
            break head;
        }
    };

    let headers = head.response.headers().clone();
    let lengths = headers.get_all(header::CONTENT_LENGTH).iter().count();
    assert!(lengths == 0 || !headers.contains_key(header::TRANSFER_ENCODING));

    let mut body = Vec::<u8>::new();
    let mut trailers = None;
    while head.decoder.length() != Some(0) {
        if let Some(frame) = head.decoder.take_frame(&mut buffer).ok()? {
            match frame.into_data() {
                Ok(data) => body.extend_from_slice(&data),
                Err(frame) => trailers = frame.into_trailers().ok(),
            }
        } else if head.decoder.length() != Some(0) {
            match reads.next() {
                Some(read) => buffer.extend_from_slice(read),
                None => head.decoder.close().ok()?,
            }
        }
    }

    Some(Received {
        status: head.response.status(),
        headers,
        body,
        trailers,
        is_reusable: head.is_reusable,
        unread: buffer.len() + reads.map(<[u8]>::len).sum::<usize>(),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_whole_responses() {
        test_support::seeded::check_fuzz_seeds("http1_response", super::http1_response);
    }
}
