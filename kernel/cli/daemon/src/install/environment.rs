//! Passes the proxy variables of `sampan install` on to the service. They have a file of their own, since they may contain
//! passwords, and all users can read a unit.
use crate::systemd;
use anyhow::{Context, Result};
use sampan_tls::Proxies;
use std::{fs, io};

/// Stores the variables that are set, and keeps the others: `sudo` removes them from a later call.
///
/// # Errors
/// If the file cannot be read or written.
pub fn store_proxies() -> Result<()> {
    let path = systemd::environment_path();
    let old = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let new = with_proxies(&old, |name| std::env::var(name).ok());
    if new != old {
        systemd::write(&path, &new, 0o600)?;
        println!("wrote the proxy variables to {}", path.display());
    }
    Ok(())
}

/// Returns the text of an `EnvironmentFile` with the proxy variables. An empty variable is removed.
fn with_proxies(old: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let mut lines: Vec<String> = old.lines().map(|line| format!("{line}\n")).collect();
    for name in Proxies::VARIABLES {
        let values = [variable(name), variable(&name.to_lowercase())];
        let Some(value) = values.into_iter().flatten().min_by_key(String::is_empty) else {
            continue;
        };
        lines.retain(|line| !line.to_uppercase().starts_with(&format!("{name}=")));
        if !value.is_empty() {
            let quoted = value
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace(['\r', '\n'], " ");
            lines.push(format!("{name}=\"{quoted}\"\n"));
        }
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_proxy_variables_that_are_set_change() {
        let old = "OTHER=1\nHTTP_PROXY=a\nHTTPS_PROXY=b\nNO_PROXY=c\n";
        assert_eq!(with_proxies(old, |_| None), old);
        let new = with_proxies(old, |name| match name {
            "HTTP_PROXY" | "HTTPS_PROXY" => Some(String::new()),
            "https_proxy" => Some("d\"\nX=1".to_owned()),
            _ => None,
        });
        assert_eq!(new, "OTHER=1\nNO_PROXY=c\nHTTPS_PROXY=\"d\\\" X=1\"\n");
    }
}
