//! `certificate issue`: writes a config file for an administrator with a name.
use anyhow::{Result, ensure};
use clap::Args;
use sampan_api::rpc;
use sampan_session::{
    Global,
    contexts::{Access, Contexts},
};
use sampan_tls::{Certificate, Request};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan certificate issue anna -o anna.yaml
  sampan certificate issue anna -o anna.yaml --server https://10.0.0.1:7443   # as she reaches it")]
pub struct IssueArgs {
    /// Name of the administrator, as the audit log shows it
    #[arg(value_name = "USER")]
    name: String,
    /// New config file with the context and its key, or - for stdout
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
}

pub async fn run(args: IssueArgs, global: &Global) -> Result<()> {
    let path = args.output.display();
    let is_stdout = args.output == Path::new("-");
    ensure!(
        is_stdout || !args.output.exists(),
        "{path} exists: name a new file with --output"
    );

    let session = global.session()?;
    let request = Request::new()?;
    let asked = rpc::IssueRequest {
        user: args.name,
        csr_pem: request.csr_pem.clone(),
    };
    let answer = session.retry(|| async { session.trust().issue(asked.clone()).await });
    let pair = request.answered(answer.await?.cert_pem);
    let Certificate { user, not_after, .. } = Certificate::of_pem(&pair.cert_pem)?;

    let access = Access {
        cert_pem: pair.cert_pem,
        key_pem: pair.key_pem,
        ..global.access()?
    };
    let mut config = Contexts::default();
    config.put_as(&access, &user);

    if is_stdout {
        print!("{}", config.to_text()?);
    } else {
        config.save(&args.output)?;
        println!(
            "{path} has the context of administrator {user:?} for {}, valid until {not_after}",
            access.server
        );
    }
    Ok(())
}
