//! Reads the pages of a list from one stream, or with a call for each page after the stream has failed.
use super::Session;
use anyhow::Result;
use sampan_api::rpc::{ListRequest, ListResponse};
use tonic::{Response, Streaming};

/// A list that is being read. It must be read without pauses: unread pages fill the connection's flow control window.
pub struct Pages<'a> {
    session: &'a Session,
    /// The request for the next page; `None` after the last.
    request: Option<ListRequest>,
    /// `None` if the stream has failed.
    stream: Option<Streaming<ListResponse>>,
}

impl Session {
    /// Begins a list.
    ///
    /// # Errors
    /// As [`Session::once`].
    pub async fn pages(&self, request: ListRequest) -> Result<Pages<'_>> {
        let open = || async { self.objects().list_pages(request.clone()).await };
        Ok(Pages {
            session: self,
            stream: Some(self.retry(open).await?),
            request: Some(request),
        })
    }
}

impl Pages<'_> {
    /// Returns the next page; `None` after the last.
    ///
    /// # Errors
    /// `Expired` if the list's revision is no longer kept, or as [`Session::once`].
    pub async fn next(&mut self) -> Result<Option<ListResponse>> {
        let Some(request) = self.request.take() else {
            // A stream that is dropped before its end is reset, and a server limits the resets of a connection.
            self.streamed().await;
            return Ok(None);
        };
        let session = self.session;
        let list = || async { session.objects().list(request.clone()).await };
        let page = match self.streamed().await {
            Some(page) => page,
            // This call goes to another server if need be, or has the same error as the stream.
            None => session.retry(list).await?,
        };
        self.request = request.after(&page);
        Ok(Some(page))
    }

    async fn streamed(&mut self) -> Option<ListResponse> {
        let mut stream = self.stream.take()?;
        let read = async { stream.message().await.map(Response::new) };
        let page = self.session.call(read).await.ok()??;
        self.stream = Some(stream);
        Some(page)
    }
}
