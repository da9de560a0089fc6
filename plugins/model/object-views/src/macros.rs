//! Expands the generated declarations to views and builders.

/// Declares a view. Each field is `CONSTANT method: Type = "name"`, and may end with `or DEFAULT`.
macro_rules! view {
    (@default) => { None };
    (@default $default:expr) => { Some($default) };
    (
        $(#[$doc:meta])*
        $view:ident {$(
            $(#[$field_doc:meta])*
            $constant:ident $method:ident: $read:ty = $name:literal $(or $default:expr)?;
        )*}
        $($value:ident = $text:literal;)*
    ) => {
        $crate::declare!(@type $(#[$doc])* $view { $($name => $read;)* });

        impl<'a> $view<'a> {
            /// Returns whether the JSON has a field, be it empty or of the wrong type.
            #[inline]
            pub fn has<T>(self, field: Field<Self, T>) -> bool {
                !self.0[field.name].is_null()
            }

            $(
                pub const $constant: Field<Self, $read> = Field::new($name, view!(@default $($default)?));

                $(#[$field_doc])*
                #[inline]
                pub fn $method(self) -> $read {
                    Self::$constant.read(&self.0[$name])
                }
            )*

            $(pub const $value: &'static str = $text;)*
        }
    };
}

/// Declares the builder of a view. Each field is `method: Type = "name"`, with a type that [`Input`](crate::Input) takes.
macro_rules! builder {
    ($builder:ident of $view:ident {$($method:ident: $input:ty = $name:literal;)*}) => {
        #[doc = concat!("Builds the JSON of a [`", stringify!($view), "`], or a merge patch of one.")]
        #[derive(Clone, Debug, Default, PartialEq)]
        #[must_use]
        pub struct $builder(serde_json::Map<String, Value>);

        impl $view<'_> {
            /// Returns a builder without fields.
            #[inline]
            pub fn builder() -> $builder {
                $builder::default()
            }

            /// Returns a builder with the fields of this value, also the unknown ones.
            #[inline]
            pub fn to_builder(self) -> $builder {
                $builder(self.0.as_object().cloned().unwrap_or_default())
            }
        }

        impl $builder {
            #[inline]
            pub fn build(self) -> Value {
                Value::Object(self.0)
            }

            $(
                pub fn $method(mut self, value: impl Input<$input>) -> Self {
                    self.0.insert($name.to_owned(), value.into_json());
                    self
                }
            )*
        }

        impl Input<$builder> for $builder {
            #[inline]
            fn into_json(self) -> Value {
                self.build()
            }
        }
    };
}

pub(crate) use serde_json::Value;
pub(crate) use {builder, view};
