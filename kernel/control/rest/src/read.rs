//! Gets and lists objects.
use crate::{
    call::Call,
    query::Query,
    response::{self, Response},
    status::Failure,
};
use http::StatusCode;
use sampan_api::{ApiError, rpc};

/// Number of objects that a list without a limit encodes at a time.
const PAGE: u32 = 500;

pub async fn get(call: &Call) -> Result<Response, Failure> {
    let request = rpc::GetRequest {
        key: Some(call.target.key()),
        stale: call.query.revision()? == Some(0),
        subresource: call.target.subresource.clone(),
    };
    let object = call.api.objects().get(request).await?.into_inner();
    call.output.respond(StatusCode::OK, Some(object)).await
}

pub async fn list(call: Call) -> Result<Response, Failure> {
    let mut request = rpc::ListRequest {
        selection: Some(call.target.selection(&call.query)),
        ..list_options(&call.query)?
    };
    if request.limit == 0 && request.continue_token.is_empty() && call.output.can_join_pages() {
        (request.limit, request.count_remaining) = (PAGE, false);
        let pages = call.api.objects().list_pages(request).await?.into_inner();
        return Box::pin(call.output.respond_with_pages(pages)).await;
    }
    match call.api.objects().list(request).await {
        Ok(list) => call.output.respond_with_list(list.into_inner()).await,
        Err(status) => refusal(status.into()),
    }
}

/// Answers a list that has failed. The Status of an expired token carries a new one.
fn refusal(mut error: ApiError) -> Result<Response, Failure> {
    let Some(token) = error.causes.pop_if(|cause| cause.field == "continue") else {
        return Err(error.into());
    };
    let mut status = Failure::from(error).status();
    status["metadata"]["continue"] = token.message.into();
    Ok(response::status(StatusCode::GONE, &status))
}

/// Reads which revision and page a list asks for.
///
/// Source: <https://kubernetes.io/docs/reference/using-api/api-concepts/#semantics-for-get-and-list>
fn list_options(query: &Query) -> Result<rpc::ListRequest, Failure> {
    let forbidden = |field, why: &str| {
        Err(Failure::invalid_option(
            "ListOptions",
            field,
            format!("Forbidden: {why}"),
        ))
    };

    let revision = query.revision()?;
    let token = query.text("continue");
    let limit = query.number::<i64>("limit")?.unwrap_or(0);
    if query.flag("sendInitialEvents").is_some() {
        return forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list");
    }

    let field = "resourceVersionMatch";
    let exact = match (query.text(field), revision) {
        ("", Some(1..)) if !token.is_empty() => {
            return Err(Failure::bad_request(
                "specifying resource version is not allowed when using continue",
            ));
        }
        ("", revision) => limit > 0 && revision.is_some_and(|revision| revision > 0),
        (_, None) => {
            return forbidden(
                field,
                "resourceVersionMatch is forbidden unless resourceVersion is provided",
            );
        }
        _ if !token.is_empty() => {
            return forbidden(field, "resourceVersionMatch is forbidden when continue is provided");
        }
        ("Exact", Some(0)) => {
            return forbidden(
                field,
                r#"resourceVersionMatch "exact" is forbidden for resourceVersion "0""#,
            );
        }
        ("Exact", _) => true,
        ("NotOlderThan", _) => false,
        (other, _) => {
            let message = format!(r#"Unsupported value: {other:?}: supported values: "Exact", "NotOlderThan", """#);
            return Err(Failure::invalid_option("ListOptions", field, message));
        }
    };

    Ok(rpc::ListRequest {
        selection: None,
        limit: u32::try_from(limit.max(0)).unwrap_or(u32::MAX),
        continue_token: token.to_owned(),
        stale: revision == Some(0),
        revision: revision.unwrap_or(0),
        exact,
        count_remaining: true,
    })
}
