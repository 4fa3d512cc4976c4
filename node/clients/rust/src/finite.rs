//! Finds NaN and infinity in a value. serde_json writes them as `null` and has no option to fail.

use serde::ser::{self, Error as _, Serialize, Serializer};
use serde_json::{Error, Result};

/// A serializer that writes nothing, and fails at a float that JSON cannot express.
pub(crate) struct Finite;

/// Defines methods that ignore their arguments and succeed.
macro_rules! accept {
    ($output:ty = $result:expr; $($method:ident($($argument:ty),*)),* $(,)?) => {$(
        fn $method(self, $(_: $argument),*) -> Result<$output> {
            Ok($result)
        }
    )*};
}

/// Defines methods that check the value in their last argument.
macro_rules! descend {
    ($receiver:ty; $($method:ident($($argument:ty),*)),* $(,)?) => {$(
        fn $method<T>(self: $receiver, $(_: $argument,)* value: &T) -> Result<()>
        where
            T: Serialize + ?Sized,
        {
            value.serialize(Finite)
        }
    )*};
}

/// Implements the trait for one kind of container.
macro_rules! container {
    ($kind:ident: $($methods:tt)*) => {
        impl ser::$kind for Finite {
            type Ok = ();
            type Error = Error;

            descend!(&mut Self; $($methods)*);
            accept!(() = (); end());
        }
    };
}

impl Serializer for Finite {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f64(self, number: f64) -> Result<()> {
        match number.is_finite() {
            true => Ok(()),
            false => Err(Error::custom(format!("JSON has no {number}"))),
        }
    }

    fn serialize_f32(self, number: f32) -> Result<()> {
        self.serialize_f64(number.into())
    }

    accept! { () = ();
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_i128(i128), serialize_u128(u128), serialize_bool(bool), serialize_char(char),
        serialize_str(&str), serialize_bytes(&[u8]), serialize_none(), serialize_unit(),
        serialize_unit_struct(&str), serialize_unit_variant(&str, u32, &str),
    }
    accept! { Self = Finite;
        serialize_seq(Option<usize>), serialize_map(Option<usize>), serialize_tuple(usize),
        serialize_tuple_struct(&str, usize), serialize_tuple_variant(&str, u32, &str, usize),
        serialize_struct(&str, usize), serialize_struct_variant(&str, u32, &str, usize),
    }
    descend! { Self;
        serialize_some(),
        serialize_newtype_struct(&str),
        serialize_newtype_variant(&str, u32, &str),
    }
}

container!(SerializeSeq: serialize_element());
container!(SerializeTuple: serialize_element());
container!(SerializeTupleStruct: serialize_field());
container!(SerializeTupleVariant: serialize_field());
container!(SerializeMap: serialize_key(), serialize_value());
container!(SerializeStruct: serialize_field(&str));
container!(SerializeStructVariant: serialize_field(&str));
