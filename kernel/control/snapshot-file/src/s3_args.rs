//! The flags of S3, which servers and `sampan snapshot` share.
use crate::s3;
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct S3Args {
    /// URL of the S3 server for backups [default: $AWS_ENDPOINT_URL, else AWS]
    #[arg(long, value_name = "URL", value_parser = s3::endpoint)]
    s3_endpoint: Option<s3::Endpoint>,
    /// Region of the bucket [default: $AWS_REGION, else us-east-1]
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// File with aws_access_key_id and aws_secret_access_key [default: $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, else
    /// ~/.aws/credentials]
    #[arg(long, value_name = "FILE")]
    s3_credentials: Option<PathBuf>,
    /// File with CA certificates of the S3 server, in PEM
    #[arg(long, value_name = "FILE")]
    s3_ca: Option<PathBuf>,
    /// Where the bucket's name goes in a URL [default: auto]
    #[arg(long, value_name = "WHERE")]
    s3_bucket_lookup: Option<s3::BucketLookup>,
}

impl S3Args {
    pub fn config(&self) -> s3::Config {
        s3::Config {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            credentials: self.s3_credentials.clone(),
            ca: self.s3_ca.clone(),
            bucket_lookup: self.s3_bucket_lookup.unwrap_or_default(),
        }
    }
}
