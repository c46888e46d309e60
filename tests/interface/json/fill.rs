//! A deserializer that generates fully populated or minimal sample values of any type.

use serde::Deserialize;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};

/// The value of every string and map key in a full sample. It also parses as an IP prefix.
pub(crate) const TEXT: &str = "10.0.0.0/8";

/// Generator settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fill {
    /// Options are `Some`, strings are non-empty and numbers are non-zero.
    pub(crate) is_full: bool,
    /// The nesting depth up to which lists have an element.
    pub(crate) lists: usize,
}

impl Fill {
    /// Generates a value. Types with flattened fields are not supported.
    pub(crate) fn make<T: Deserialize<'static>>(self) -> T {
        T::deserialize(self).unwrap()
    }
}

impl IntoDeserializer<'static, Error> for Fill {
    type Deserializer = Fill;

    fn into_deserializer(self) -> Fill {
        self
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {
        $(fn $method<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.visit_u64(self.is_full.into())
        })*
    };
}

impl Deserializer<'static> for Fill {
    type Error = Error;

    fn deserialize_any<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(if self.is_full { TEXT } else { "" })
    }

    fn deserialize_bool<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.is_full)
    }

    numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_f32
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f64
    }

    fn deserialize_option<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_full { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_seq<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
        let element = self.lists.checked_sub(1).map(|lists| Fill { lists, ..self });
        visitor.visit_seq(SeqDeserializer::new(element.into_iter()))
    }

    fn deserialize_tuple<V: Visitor<'static>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(SeqDeserializer::new(std::iter::repeat_n(self, length)))
    }

    fn deserialize_map<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(self.is_full.then_some((self, self)).into_iter()))
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(fields.iter().map(|field| (*field, self))))
    }

    fn deserialize_newtype_struct<V: Visitor<'static>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(variants[0].into_deserializer())
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'static>>
        char str string bytes byte_buf unit unit_struct tuple_struct identifier ignored_any
    }
}
