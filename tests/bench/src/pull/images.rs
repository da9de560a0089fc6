//! Generates the images of the benchmark, and pushes them to a registry.
use crate::testbed::{Place, output_of};
use anyhow::Result;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use sampan_images::Digest;
use serde_json::{Value, json};
use std::{
    fs,
    io::{self, Write},
    path::Path,
    time::Instant,
};
use test_support::seeded::Random;

/// The files of an image: for each layer their number and their mean size in bytes.
pub struct Shape {
    pub name: &'static str,
    layers: &'static [(usize, usize)],
}

pub const SHAPES: [Shape; 2] = [
    Shape {
        name: "large",
        layers: &[(20, 8 << 20), (40, 3 << 20), (100, 1 << 20)],
    },
    Shape {
        name: "small",
        layers: &[(10_000, 4 << 10), (40_000, 3 << 10)],
    },
];

/// An image in the registry.
pub struct Image {
    pub name: String,
    pub compressed_bytes: usize,
    /// The seconds in which the processors decompress all layers, each on one thread.
    pub decompression: f64,
}

/// Returns bytes that compress to about two fifths, as programs do.
fn content(length: usize, words: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length + 32);
    while bytes.len() < length {
        bytes.extend(&words[random.index(words.len())]);
        bytes.extend(&random.number().to_le_bytes()[..random.index(5)]);
    }
    bytes.truncate(length);
    bytes
}

impl Shape {
    /// Returns the tars of the layers. The first one has the web server.
    pub fn tars(&self) -> Result<Vec<Vec<u8>>> {
        let mut random = Random::new(1);
        let word =
            |_| [random.number(), random.number()].map(u64::to_le_bytes).concat()[..4 + random.index(13)].to_vec();
        let (words, mut tars) = (Vec::from_iter((0..1000).map(word)), Vec::new());
        for (layer, (files, size)) in self.layers.iter().enumerate() {
            let mut tar = tar::Builder::new(Vec::new());
            let mut add = |path: String, kind, bytes: &[u8]| {
                let mut header = tar::Header::new_gnu();
                header.set_entry_type(kind);
                header.set_size(bytes.len() as u64);
                header.set_mode(0o755);
                header.set_uid(0);
                header.set_gid(0);
                header.set_mtime(1);
                tar.append_data(&mut header, path, bytes)
            };
            if layer == 0 {
                add("web".to_owned(), tar::EntryType::Regular, sampan_builtin::WEB)?;
            }
            add(format!("layer{layer}"), tar::EntryType::Directory, &[])?;
            for file in 0..*files {
                let folder = format!("layer{layer}/{}", file / 10);
                if file % 10 == 0 {
                    add(folder.clone(), tar::EntryType::Directory, &[])?;
                }
                let bytes = content(size / 2 + random.index(*size), &words, &mut random);
                add(format!("{folder}/{file}"), tar::EntryType::Regular, &bytes)?;
            }
            tars.push(tar.into_inner()?);
        }
        Ok(tars)
    }
}

fn compress(tar: &[u8], format: &str) -> io::Result<Vec<u8>> {
    if format == "zstd" {
        return zstd::encode_all(tar, 3);
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(tar)?;
    encoder.finish()
}

fn decompression_seconds(blob: &[u8], format: &str) -> io::Result<f64> {
    let (began, mut sink) = (Instant::now(), io::BufWriter::with_capacity(256 << 10, io::sink()));
    if format == "zstd" {
        io::copy(&mut zstd::Decoder::new(blob)?, &mut sink)?;
    } else {
        io::copy(&mut GzDecoder::new(blob), &mut sink)?;
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Compresses the layers with `gzip` or `zstd`, and pushes the image from a host. `layout` is an unused path.
pub fn push(tars: &[Vec<u8>], format: &str, name: String, host: &Place, layout: &Path) -> Result<Image> {
    fs::create_dir_all(layout.join("blobs/sha256"))?;
    let store = |kind: &str, bytes: &[u8]| -> Result<Value> {
        let digest = Digest::of(bytes);
        fs::write(layout.join("blobs/sha256").join(digest.hex()), bytes)?;
        Ok(json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": bytes.len()}))
    };
    let (mut layers, mut compressed_bytes, mut longest, mut sum) = (Vec::new(), 0, 0.0_f64, 0.0);
    for tar in tars {
        let blob = compress(tar, format)?;
        let seconds = decompression_seconds(&blob, format)?;
        (compressed_bytes, longest, sum) = (compressed_bytes + blob.len(), longest.max(seconds), sum + seconds);
        layers.push(store(&format!("layer.v1.tar+{format}"), &blob)?);
    }
    let architecture = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    let diff_ids = Vec::from_iter(tars.iter().map(|tar| Digest::of(tar)));
    let config = json!({"os": "linux", "architecture": architecture, "config": {"Entrypoint": ["/web"]},
        "rootfs": {"type": "layers", "diff_ids": diff_ids}});
    let config = store("config.v1+json", config.to_string().as_bytes())?;
    let manifest = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config, "layers": layers});
    let manifest = store("manifest.v1+json", manifest.to_string().as_bytes())?;
    fs::write(
        layout.join("index.json"),
        json!({"schemaVersion": 2, "manifests": [manifest]}).to_string(),
    )?;
    fs::write(layout.join("oci-layout"), r#"{"imageLayoutVersion": "1.0.0"}"#)?;
    let mut copy = host.command("skopeo");
    copy.args([
        "copy",
        "--quiet",
        "--insecure-policy",
        "--preserve-digests",
        "--dest-tls-verify=false",
    ]);
    output_of(
        copy.arg(format!("oci:{}", layout.display()))
            .arg(format!("docker://{name}")),
    )?;
    fs::remove_dir_all(layout)?;
    let decompression = longest.max(sum / std::thread::available_parallelism()?.get() as f64);
    Ok(Image {
        name,
        compressed_bytes,
        decompression,
    })
}
