//! `version`, `api-resources` and `completion`.
use anyhow::Result;
use clap::Args;
use clap_complete::Shell;
use sampan_api::{kinds, rpc};
use sampan_output::{Table, formats::Format};
use sampan_session::Global;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan version --client")]
pub struct VersionArgs {
    /// Show the client version only (no server required)
    #[arg(long)]
    client: bool,
    /// Output format: yaml, json
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan api-resources --namespaced=true -o name")]
pub struct ApiResourcesArgs {
    /// Only namespaced resources (true), or only cluster-scoped ones (false)
    #[arg(long)]
    namespaced: Option<bool>,
    /// Output format
    #[arg(short = 'o', long, value_parser = ["name", "wide"])]
    output: Option<String>,
    /// Don't print headers
    #[arg(long)]
    no_headers: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  source <(sampan completion bash)
  sampan completion zsh > \"${fpath[1]}/_sampan\"
  sampan completion fish > ~/.config/fish/completions/sampan.fish")]
pub struct CompletionArgs {
    /// Shell to generate the completion code for
    shell: Shell,
}

/// Prints a value that is not an API object, as text or in the format of `-o`.
///
/// # Errors
/// If the format is not supported here, or a template does not fit the value.
pub fn print(output: Option<&Format>, value: &Value, text: impl FnOnce() -> String) -> Result<()> {
    match output {
        None => print!("{}", text()),
        Some(format) => print!("{}", format.value(value)?),
    }
    Ok(())
}

pub async fn version(args: &VersionArgs, global: &Global) -> Result<()> {
    let client = format!("v{}", sampan_api::version::full());
    let mut value = json!({"clientVersion": {"version": client}});
    let mut text = format!("Client Version: {client}\n");
    let mut failed = None;
    if !args.client {
        match server_version(global).await {
            Ok(version) => {
                value["serverVersion"] = json!({"version": version});
                text.push_str(&format!("Server Version: {version}\n"));
            }
            Err(error) => failed = Some(error),
        }
    }
    print(args.output.as_ref(), &value, || text)?;
    failed.map_or(Ok(()), Err)
}

async fn server_version(global: &Global) -> Result<String> {
    let session = global.session()?;
    let ask = || async { session.cluster().version(rpc::VersionRequest {}).await };
    let version = session.retry(ask).await?.version;
    Ok(if version.starts_with('v') {
        version
    } else {
        format!("v{version}")
    })
}

pub fn api_resources(args: &ApiResourcesArgs) -> Result<()> {
    let wanted = kinds::all()
        .iter()
        .chain(sampan_manifests::custom_kinds::preferred())
        .filter(|kind| args.namespaced.is_none_or(|namespaced| kind.namespaced == namespaced));
    if args.output.as_deref() == Some("name") {
        wanted.for_each(|kind| println!("{}", [kind.plural, kind.group()].join(".").trim_end_matches('.')));
        return Ok(());
    }
    let wide = args.output.is_some();
    let mut headers = vec!["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"];
    headers.extend(wide.then_some("VERBS"));
    let mut table = Table::new(headers);
    for kind in wanted {
        let short = kind.short_names.join(",");
        let namespaced = kind.namespaced.to_string();
        let mut row = vec![kind.plural, &short, kind.api_version, &namespaced, kind.kind];
        row.extend(wide.then_some("create,delete,get,list,patch,update,watch"));
        table.row(row);
    }
    print!("{}", table.to_text(!args.no_headers));
    Ok(())
}

pub fn completion(args: &CompletionArgs, root: &clap::Command) -> Result<()> {
    let script = super::complete::script(args.shell, root);
    std::io::Write::write_all(&mut std::io::stdout(), script.as_bytes())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_that_does_not_fit_is_an_error() {
        let format = Format::parse("go-template={{.version.major}}").unwrap();
        let error = print(Some(&format), &json!({"version": "v1"}), String::new).unwrap_err();
        assert!(error.to_string().contains("can't get the field major"), "{error}");
    }
}
