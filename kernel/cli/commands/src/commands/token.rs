//! `token`: manages join tokens.
use super::token_key;
use crate::targets::{self, Scope};
use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use sampan_api::{Key, rpc, views::Token};
use sampan_output::Table;
use sampan_printers::{Moment, age};
use sampan_session::Session;
use std::time::Duration;

const EXAMPLES: &str = "Examples:
  sampan token create                                   # for nodes, valid for a day
  sampan token create --role server --single-use --ttl 10m
  sampan token create --node n1                         # n1 joins again, and keeps its labels
  sampan token list
  sampan token revoke 1a2b3c4d";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct TokenArgs {
    #[command(subcommand)]
    what: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create a token and print it; it cannot be displayed again
    #[command(after_help = "Example:\n  sampan token create --role server --single-use --ttl 10m")]
    Create {
        /// Role of the machines that join with this token
        #[arg(long, value_enum, default_value = "node")]
        role: RoleArg,
        /// Time until the token expires
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = age::parse_duration)]
        ttl: Duration,
        /// Allow only one machine to join with this token
        #[arg(long)]
        single_use: bool,
        /// Let one machine take over this existing node, with its labels, taints and pods
        #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        node: Option<String>,
        /// Description of the token's use
        #[arg(long, default_value = "", hide_default_value = true)]
        description: String,
    },
    /// List tokens without their secrets
    #[command(after_help = "Example:\n  sampan token list")]
    List,
    /// Revoke tokens
    #[command(after_help = "Example:\n  sampan token revoke 1a2b3c4d")]
    Revoke {
        /// IDs of the tokens
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Replace the key that signs the tokens of ServiceAccounts; running pods get new ones
    #[command(
        after_help = "Examples:\n  sampan token rotate-key\n  sampan token rotate-key --grace 0s    # the key has leaked"
    )]
    RotateKey {
        /// Time for which earlier tokens are still accepted
        #[arg(long, value_name = "TIME", default_value = token_key::DEFAULT_GRACE, value_parser = age::parse_duration)]
        grace: Duration,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RoleArg {
    /// Server, which also runs pods unless it joins with --no-agent
    Server,
    /// Node
    Node,
}

pub async fn run(args: TokenArgs, session: &Session) -> Result<()> {
    match args.what {
        TokenCommand::Create {
            role,
            ttl,
            single_use,
            description,
            node,
        } => {
            let request = rpc::CreateTokenRequest {
                role: match role {
                    RoleArg::Server => "server".to_owned(),
                    RoleArg::Node => "node".to_owned(),
                },
                ttl_seconds: u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX),
                single_use,
                description,
                node: node.unwrap_or_default(),
            };

            let made = session.once(session.membership().create_token(request)).await?;
            println!("{}", made.token);
            Ok(())
        }
        TokenCommand::RotateKey { grace } => token_key::rotate(session, grace).await,
        TokenCommand::List => list(session).await,
        TokenCommand::Revoke { ids } => {
            for id in ids {
                // Accepts a whole token in place of its ID.
                let id = id.split('.').nth(1).unwrap_or(&id);
                let key = Key::new(targets::kind("tokens")?.resource, "", id);
                let request = rpc::DeleteRequest::of(&key, "");
                session.delete(request).await?;
                println!("token \"{id}\" revoked");
            }
            Ok(())
        }
    }
}

async fn list(session: &Session) -> Result<()> {
    let tokens = Scope::default().list(targets::kind("tokens")?, session).await?;
    if tokens.is_empty() {
        eprintln!("No tokens found: create one with `sampan token create`");
        return Ok(());
    }

    let now = Moment::now();
    let mut table = Table::new([
        "ID",
        "ROLE",
        "EXPIRES IN",
        "SINGLE USE",
        "USED BY",
        "DESCRIPTION",
        "AGE",
    ]);
    for token in tokens {
        let token = Token::new(&token.value);
        let spec = token.spec();
        let left = match now.seconds_since(spec.expiration_timestamp().unwrap_or_default()) {
            Some(past) if past < 0 => age::human(-past),
            _ => "expired".to_owned(),
        };
        let earlier = token.status().earlier_joins().map(|count| format!(",+{count}"));

        table.row([
            token.metadata().name().to_owned(),
            spec.role().to_owned(),
            left,
            (spec.single_use() == Some(true)).to_string(),
            token.status().used_by().join(",") + &earlier.unwrap_or_default(),
            spec.description().to_owned(),
            now.age(token.json()),
        ]);
    }
    print!("{}", table.to_text(true));
    Ok(())
}
