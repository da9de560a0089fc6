//! `/logs/?query=`: the journal of services, or their files in the log directory.
use crate::{
    log_files::Entry,
    response::{self, PLAIN, Refusal, Response},
};
use http::StatusCode;
use std::{io, path::Path, process::Stdio, time::Duration};
use tokio::{net::unix::pipe, process::Command, sync::Semaphore, time::timeout};

const MAX_SERVICES: usize = 4;
const MAX_TAIL_LINES: u32 = 100_000;

/// Time after which `journalctl` is killed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Concurrent queries of the journal.
static TURNS: Semaphore = Semaphore::const_new(4);

#[derive(Debug, Default)]
struct Query {
    services: Vec<String>,
    files: Vec<String>,
    /// Arguments of `journalctl`.
    options: Vec<String>,
}

impl Query {
    fn parse(text: &str) -> Result<Query, String> {
        let mut query = Query::default();
        for (name, value) in url::form_urlencoded::parse(text.as_bytes()) {
            let invalid = |expected: &str| format!("{name}: Invalid value: {value:?}: expected {expected}");
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:@".contains(letter);
            match &*name {
                "query" if value.contains('/') => query.files.push(value.to_string()),
                "query" if (1..=256).contains(&value.len()) && value.chars().all(is_plain) => {
                    query.services.push(value.to_string());
                }
                "query" => return Err(invalid("the name of a service, or a path with a slash")),
                _ if value.is_empty() => {}
                "sinceTime" | "untilTime" => {
                    let time: jiff::Timestamp = value.parse().map_err(|_| invalid("a time in RFC 3339"))?;
                    query
                        .options
                        .push(format!("--{}=@{}", name.trim_end_matches("Time"), time.as_second()));
                }
                "tailLines" => {
                    let lines = value.parse::<u32>().ok().filter(|lines| *lines <= MAX_TAIL_LINES);
                    let lines = lines.ok_or_else(|| invalid(&format!("0 to {MAX_TAIL_LINES}")))?;
                    query.options.push(format!("--lines={lines}"));
                }
                "boot" => {
                    let boot = value.parse::<i32>().ok().filter(|boot| *boot <= 0);
                    query
                        .options
                        .push(format!("--boot={}", boot.ok_or_else(|| invalid("0 or less"))?));
                }
                "pattern" => query.options.push(format!("--grep={value}")),
                _ => {}
            }
        }

        match (query.services.len(), query.files.len(), query.options.len()) {
            (1..=MAX_SERVICES, 0, _) | (0, 0..=1, 0) => Ok(query),
            _ => Err(format!(
                "query: expected 1 to {MAX_SERVICES} services, or one file without options"
            )),
        }
    }
}

/// Answers a request for `path` in the log directory `dir`.
pub async fn answer(dir: &Path, path: &str, query: &str) -> Result<Response, Refusal> {
    let query = Query::parse(query).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
    let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    if !path.is_empty() && query.services.len() + query.files.len() > 0 {
        return Err((StatusCode::NOT_ACCEPTABLE, "path not allowed in query mode".to_owned()));
    }
    if query.services.is_empty() {
        let path = query.files.first().map_or(&*path, String::as_str);
        return Entry::find(dir, path).await.map(Entry::response);
    }
    let failed = |error| {
        (
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot run journalctl: {error}"),
        )
    };
    match journal(&query).await.map_err(failed)? {
        Some(output) => Ok(response::stream(Box::new(output))),
        None => Ok(of_file(dir, &query).await),
    }
}

/// Returns the unit of a service. Sampan does the kubelet's work.
fn unit(service: &str) -> String {
    match service.trim_end_matches(".service") {
        "kubelet" => "sampan.service".to_owned(),
        name => format!("{name}.service"),
    }
}

/// Returns the output of `journalctl`, or `None` if the machine has no journal with any of the services.
async fn journal(query: &Query) -> io::Result<Option<pipe::Receiver>> {
    let journalctl = || {
        let mut command = Command::new("journalctl");
        command
            .arg("--no-pager")
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    };

    let turn = TURNS.acquire().await;
    let known = match timeout(TIMEOUT, journalctl().arg("--field=_SYSTEMD_UNIT").output()).await? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        output => output?.stdout,
    };
    let units = Vec::from_iter(query.services.iter().map(|service| unit(service)));
    if !String::from_utf8_lossy(&known)
        .lines()
        .any(|line| units.iter().any(|unit| unit == line))
    {
        return Ok(None);
    }

    let (output, input) = io::pipe()?;
    let mut child = journalctl()
        .args(["--utc", "--output=short-precise"])
        .args(&query.options)
        .args(units.iter().map(|unit| format!("--unit={unit}")))
        .stderr(input.try_clone()?)
        .stdout(input)
        .spawn()?;

    sampan_tasks::spawn(async move {
        let _ = timeout(TIMEOUT, child.wait()).await;
        drop(turn);
    });
    pipe::Receiver::from_owned_fd(output.into()).map(Some)
}

/// As with the kubelet, the text of a successful answer says why there is no log.
async fn of_file(dir: &Path, query: &Query) -> Response {
    let ([service], []) = (&query.services[..], &query.options[..]) else {
        let all = query.services.join(", ");
        let text = format!("the journal has no log of {all}: to look for a file, name one service and no options\n");
        return response::text(PLAIN, text);
    };
    for name in [
        service.clone(),
        format!("{service}.log"),
        format!("{service}/{service}.log"),
    ] {
        if let Ok(file @ Entry::File(..)) = Entry::find(dir, &name).await {
            return file.response();
        }
    }
    response::text(PLAIN, format!("log not found for {service}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_arguments_of_journalctl() {
        let query =
            Query::parse("query=kubelet&sinceTime=1970-01-01T00:01:00Z&tailLines=3&boot=-1&pattern=a+-b").unwrap();
        assert_eq!(unit(&query.services[0]), "sampan.service");
        assert_eq!(query.options, ["--since=@60", "--lines=3", "--boot=-1", "--grep=a -b"]);
        for wrong in [
            "query",
            "query=*",
            "query=a&boot=1",
            "query=/a&tailLines=1",
            "query=/a&query=b",
            "pattern=a",
        ] {
            assert!(Query::parse(wrong).is_err(), "{wrong}");
        }
    }
}
