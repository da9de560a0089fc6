//! The conversion world: converts custom objects between the versions of their kind.
//!
//! A [`Conversion`] policy serves the CustomResourceDefinition whose name is its slot, if that has the strategy `Plugin`.
//!
//! ```
//! use sampan_sdk::{
//!     Value,
//!     conversion::{Conversion, Description, description, put, take},
//! };
//!
//! /// The field `spec.size` of v1 is `spec.replicas` in v2.
//! #[derive(Default)]
//! struct Widgets;
//!
//! impl Conversion for Widgets {
//!     fn describe() -> Description {
//!         description("widgets", env!("CARGO_PKG_VERSION"), "Converts Widgets.")
//!     }
//!     fn convert(&self, object: &mut Value, _from: &str, to: &str) -> Result<(), String> {
//!         let (old, new) = if to == "v2" { ("spec.size", "spec.replicas") } else { ("spec.replicas", "spec.size") };
//!         take(object, old).map_or(Ok(()), |value| put(object, new, value))
//!     }
//! }
//!
//! sampan_sdk::export_conversion!(Widgets);
//!
//! use sampan_sdk::{conversion::converted, serde_json::json};
//! let old = json!({"apiVersion": "example.com/v1", "spec": {"size": 3}});
//! let new = converted(&Widgets, old.clone(), "example.com/v2").unwrap();
//! assert_eq!(new["spec"], json!({"replicas": 3}));
//! assert_eq!(converted(&Widgets, new, "example.com/v1"), Ok(old));
//! ```
pub use crate::lifecycle::{Description, description};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_conversion as bindings;

use crate::{Value, views::AnyObject};

/// A policy that converts objects. Its answers must depend on the arguments and the configuration alone.
pub trait Conversion: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Changes an object of the version `from`, such as `v1`, into one of the version `to`. The SDK sets `apiVersion`.
    /// Converting there and back must lose nothing: keep what a version has no field for in an annotation.
    ///
    /// # Errors
    /// Returns a message for the user, and the request fails.
    fn convert(&self, object: &mut Value, from: &str, to: &str) -> Result<(), String>;
}

/// Returns an object in another version, such as `example.com/v2`, as the plugin does. Native tests call it too.
///
/// # Errors
/// As [`Conversion::convert`].
pub fn converted(policy: &impl Conversion, mut object: Value, api_version: &str) -> Result<Value, String> {
    let version = |api_version: &str| api_version.rsplit('/').next().unwrap_or_default().to_owned();
    let from = version(AnyObject::new(&object).api_version());
    policy.convert(&mut object, &from, &version(api_version))?;
    put(&mut object, "apiVersion", api_version.into())?;
    Ok(object)
}

/// Removes the field at a path such as `spec.size`, and the maps above it that this leaves empty. Returns its value.
///
/// ```
/// use sampan_sdk::{conversion::take, serde_json::json};
///
/// let mut widget = json!({"kind": "Widget", "spec": {"size": 3}});
/// assert_eq!(take(&mut widget, "spec.size"), Some(json!(3)));
/// assert_eq!(widget, json!({"kind": "Widget"}));
/// ```
pub fn take(object: &mut Value, path: &str) -> Option<Value> {
    let fields = object.as_object_mut()?;
    let Some((name, rest)) = path.split_once('.') else {
        return fields.remove(path);
    };
    let inner = fields.get_mut(name)?;
    let value = take(inner, rest)?;
    if inner.as_object().is_some_and(serde_json::Map::is_empty) {
        fields.remove(name);
    }
    Some(value)
}

/// Sets the field at a path such as `spec.size`, and creates the maps above it.
///
/// ```
/// use sampan_sdk::{conversion::put, serde_json::json};
///
/// let mut widget = json!({});
/// put(&mut widget, "spec.replicas", json!(3)).unwrap();
/// assert_eq!(widget, json!({"spec": {"replicas": 3}}));
/// assert!(put(&mut widget, "spec.replicas.min", json!(1)).is_err());
/// ```
///
/// # Errors
/// If a value above it is not a map.
pub fn put(object: &mut Value, path: &str, value: Value) -> Result<(), String> {
    let mut field = object;
    for name in path.split('.') {
        if !field.is_null() && !field.is_object() {
            return Err(format!("cannot set {path}: the value above \"{name}\" is not a map"));
        }
        field = &mut field[name];
    }
    *field = value;
    Ok(())
}

/// Exports a [`Conversion`] as the plugin of this crate.
/// See the example of [`conversion`](crate::conversion).
#[macro_export]
macro_rules! export_conversion {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::conversion::{
                Conversion,
                bindings::exports::sampan::{conversion::policy, lifecycle::lifecycle},
            };
            std::thread_local! {
                static POLICY: std::cell::RefCell<$policy> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let described = <$policy as Conversion>::describe();
                    lifecycle::Description {
                        name: described.name,
                        version: described.version,
                        summary: described.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    let config = $crate::serde_json::from_str(&config);
                    let config = config.map_err(|error| format!("the config is not JSON: {error}"))?;
                    POLICY.with_borrow_mut(|policy| Conversion::configure(policy, &config))
                }
            }
            impl policy::Guest for Export {
                fn convert(object: String, api_version: String) -> Result<String, String> {
                    let object = $crate::serde_json::from_str(&object);
                    let object = object.map_err(|error| format!("the object is not JSON: {error}"))?;
                    let object =
                        POLICY.with_borrow(|policy| $crate::conversion::converted(policy, object, &api_version))?;
                    Ok(object.to_string())
                }
            }
    $crate::conversion::bindings::export_world!(Export with_types_in $crate::conversion::bindings);
        };
    };
}
