//! The values that the methods of builders accept.
use serde_json::Value;

/// A value for a field of the type `T`: `String`, `i64`, `bool`, `Value`, a builder, or a slice of one of these for a list.
pub trait Input<T: ?Sized> {
    fn into_json(self) -> Value;
}

macro_rules! inputs {
    ($field:ty: $($input:ty),*) => {$(
        impl Input<$field> for $input {
            #[inline]
            fn into_json(self) -> Value {
                self.into()
            }
        }
    )*};
}

inputs!(String: &str, String);
inputs!(i64: i32, i64, u32, u64, usize);
inputs!(bool: bool);
inputs!(Value: Value);

impl Input<String> for &String {
    #[inline]
    fn into_json(self) -> Value {
        self.as_str().into()
    }
}

impl<T: ?Sized, I: Input<T>> Input<T> for Option<I> {
    fn into_json(self) -> Value {
        self.map_or(Value::Null, I::into_json)
    }
}

impl<T, I: Input<T>> Input<[T]> for Vec<I> {
    fn into_json(self) -> Value {
        self.into_iter().map(I::into_json).collect()
    }
}
