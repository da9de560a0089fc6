//! A conversion plugin that misbehaves as the name of an object says.
use sampan_sdk::{
    Value,
    conversion::{Conversion, Description, description},
};

#[derive(Default)]
pub struct Hostile;

impl Conversion for Hostile {
    fn describe() -> Description {
        description("hostile-conversion", env!("CARGO_PKG_VERSION"), "Misbehaves.")
    }

    fn convert(&self, object: &mut Value, _from: &str, _to: &str) -> Result<(), String> {
        match object["metadata"]["name"].as_str() {
            Some("trap") => panic!("as it was told"),
            Some("loop") => loop {
                std::hint::black_box(());
            },
            Some("refuse") => return Err("not this one".to_owned()),
            Some("move") => object["metadata"]["namespace"] = "kube-system".into(),
            _ => {}
        }
        Ok(())
    }
}

sampan_sdk::export_conversion!(Hostile);
