//! Declares views of the formats that have no generated ones, such as custom resources.

/// Declares views by hand. A field is `method: Type;`, or `method: Type = "name";` if it has another name in JSON.
///
/// ```
/// use object_views::{List, ObjectMeta};
///
/// object_views::declare! {
///     /// A custom resource.
///     Website {
///         metadata: ObjectMeta<'a>;
///         spec: WebsiteSpec<'a>;
///     }
///
///     WebsiteSpec {
///         host_names: List<'a, &'a str> = "hostNames";
///         replicas: Option<i64>;
///     }
/// }
///
/// let json = serde_json::json!({"spec": {"hostNames": ["shop.example"], "replicas": "two"}});
/// assert!(Website::new(&json).spec().host_names().contains("shop.example"));
/// assert_eq!(Website::checked(&json).unwrap_err().to_string(), "spec.replicas: expected an integer");
/// ```
///
/// The types are those of the generated views. A view cannot contain itself: declare such a field as `&'a Value`.
#[macro_export]
macro_rules! declare {
    (@name $method:ident) => { stringify!($method) };
    (@name $method:ident $name:literal) => { $name };

    // What the generated views and the declared ones have in common.
    (@type $(#[$doc:meta])* $view:ident {$($name:expr => $read:ty;)*}) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub struct $view<'a>(&'a $crate::Json);

        #[allow(dead_code)]
        impl<'a> $view<'a> {
            /// Views a value. Null, and a value of the wrong type, read as absent.
            #[inline]
            pub fn new(value: &'a $crate::Json) -> Self {
                Self(value)
            }

            /// Views a value if it and all that it contains have the types of the view.
            #[inline]
            pub fn checked(value: &'a $crate::Json) -> ::std::result::Result<Self, $crate::WrongType> {
                <Self as $crate::View<'a>>::SHAPE.check(value).and(Ok(Self(value)))
            }

            /// Returns the value as JSON; null if it is absent.
            #[inline]
            pub fn json(self) -> &'a $crate::Json {
                self.0
            }

            /// Returns false for the view of an absent value.
            #[inline]
            pub fn is_set(self) -> bool {
                !self.0.is_null()
            }
        }

        impl<'a> $crate::View<'a> for $view<'a> {
            const SHAPE: &'static $crate::Shape =
                &$crate::Shape::Fields(&[$(($name, <$read as $crate::View<'a>>::SHAPE)),*]);

            #[inline]
            fn new(value: &'a $crate::Json) -> Self {
                Self(value)
            }
        }
    };

    ($(
        $(#[$doc:meta])*
        $view:ident {$(
            $(#[$field_doc:meta])*
            $method:ident: $read:ty $(= $name:literal)?;
        )*}
    )*) => {$(
        $crate::declare!(@type $(#[$doc])* $view { $($crate::declare!(@name $method $($name)?) => $read;)* });

        impl<'a> $view<'a> {$(
            $(#[$field_doc])*
            #[inline]
            pub fn $method(self) -> $read {
                <$read as $crate::View<'a>>::new(&self.0[$crate::declare!(@name $method $($name)?)])
            }
        )*}
    )*};
}
