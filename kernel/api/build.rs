//! Compiles the protocol with a protobuf compiler in Rust, so that no system `protoc` is needed.
use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = [
        "sampan/v1/objects.proto",
        "sampan/v1/cluster.proto",
        "sampan/v1/runtime.proto",
        "sampan/v1/volumes.proto",
        "sampan/v1/peers.proto",
        "sampan/v1/trust.proto",
        "sampan/v1/certificates.proto",
        "sampan/v1/keys.proto",
        "sampan/v1/tunnels.proto",
        "sampan/v1/images.proto",
        "sampan/v1/planning.proto",
        "sampan/v1/history.proto",
        "sampan/v1/rollouts.proto",
    ];
    let descriptors = protox::compile(files, ["proto"])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("sampan.descriptors.bin"), descriptors.encode_to_vec())?;

    let services = std::env::var_os("CARGO_FEATURE_RPC").is_some();
    tonic_prost_build::configure()
        .build_client(services)
        .build_server(services)
        .codec_path("crate::codec::FittedCodec")
        .bytes(".")
        .compile_fds(descriptors)?;

    let code = out.join("sampan.v1.rs");
    let traits = with_native_futures(&std::fs::read_to_string(&code)?);
    std::fs::write(code, traits.ok_or("tonic has generated a trait of an unknown form")?)?;
    Ok(())
}

/// Rewrites the traits of the services, so that a server implements them with plain `async fn`.
///
/// `async_trait` adds lifetime bounds to each method, under which the compiler caches no proofs. It would prove for each method
/// anew that all types of Wasmtime, rustls and the state are `Send`, which triples the time of the server's type check.
fn with_native_futures(code: &str) -> Option<String> {
    // A client's methods begin with `pub`, so only those of the traits match.
    let mut pieces = code.split("  async fn ");
    let mut rewritten = pieces.next()?.to_owned();
    for piece in pieces {
        let (head, rest) = piece.split_once(" -> ")?;
        let (result, rest) = rest.split_once(';')?;
        rewritten += &format!("  fn {head} -> impl Future<Output = {result}> + Send;{rest}");
    }
    Some(rewritten.replace("#[async_trait]", ""))
}
