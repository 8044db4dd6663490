//! Writes a snapshot: values in the order of their fields, without names.

use super::{Exception, Snapshot, Unsupported};
use serde::ser::{self, Impossible, Serialize};

type Written = Result<(), Unsupported>;

pub(super) struct Writer {
    pub(super) snapshot: Snapshot,
    /// The number of fields written so far.
    pub(super) fields: usize,
}

/// The lists of the core that grow with every heartbeat.
#[derive(Clone, Copy)]
enum Log {
    /// Serves retransmissions to a legacy peer only, and no rehearsal has one. It is written empty.
    Dropped,
    /// Leases count from its entries.
    Kept,
}

pub(super) struct Fields<'a> {
    writer: &'a mut Writer,
    /// The field of this struct that is a log.
    log: Option<(&'static str, Log)>,
}

impl Writer {
    fn byte(&mut self, byte: u8) {
        self.snapshot.state.shape.push(byte);
    }

    /// Lengths and variant indexes, of which nearly all fit one byte.
    fn count(&mut self, count: usize) {
        match u8::try_from(count) {
            Ok(small) if small < u8::MAX => self.byte(small),
            _ => {
                self.byte(u8::MAX);
                self.snapshot.state.shape.extend_from_slice(&count.to_le_bytes());
            }
        }
    }

    fn swap_streams(&mut self) {
        std::mem::swap(&mut self.snapshot.state, &mut self.snapshot.log);
    }
}

macro_rules! unsupported {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, _: $type) -> Written {
            Err(Unsupported)
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Unsupported;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Impossible<(), Unsupported>;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Fields<'a>;
    type SerializeStructVariant = Fields<'a>;

    unsupported!(serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64));
    unsupported!(serialize_f32(f32), serialize_f64(f64), serialize_char(char), serialize_bytes(&[u8]));
    unsupported!(serialize_unit_struct(&'static str));

    fn serialize_bool(self, value: bool) -> Written {
        self.byte(value.into());
        Ok(())
    }

    fn serialize_u8(self, value: u8) -> Written {
        self.serialize_u64(value.into())
    }

    fn serialize_u16(self, value: u16) -> Written {
        self.serialize_u64(value.into())
    }

    fn serialize_u32(self, value: u32) -> Written {
        self.serialize_u64(value.into())
    }

    fn serialize_u64(self, value: u64) -> Written {
        self.snapshot.state.numbers.push(value);
        Ok(())
    }

    /// The core's only `u128` is a bitmap of recent heartbeats, which must not be mistaken for a moment.
    fn serialize_u128(self, value: u128) -> Written {
        self.snapshot.log.shape.extend_from_slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_str(self, value: &str) -> Written {
        self.count(value.len());
        self.snapshot.state.shape.extend_from_slice(value.as_bytes());
        Ok(())
    }

    fn serialize_none(self) -> Written {
        self.serialize_bool(false)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.byte(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &str, index: u32, _: &str) -> Written {
        self.count(index as usize);
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, index: u32, _: &str, value: &T) -> Written {
        self.count(index as usize);
        value.serialize(self)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self, Unsupported> {
        self.count(len.ok_or(Unsupported)?);
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Unsupported> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self::SerializeTupleStruct, Unsupported> {
        Err(Unsupported)
    }

    fn serialize_tuple_variant(self, _: &str, index: u32, _: &str, _: usize) -> Result<Self, Unsupported> {
        self.count(index as usize);
        Ok(self)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self, Unsupported> {
        self.serialize_seq(len)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Fields<'a>, Unsupported> {
        let log = match name {
            "History" | "Said" => Some(("kept", Log::Dropped)),
            "Voices" => Some(("said", Log::Kept)),
            _ => None,
        };
        Ok(Fields { writer: self, log })
    }

    fn serialize_struct_variant(self, _: &str, index: u32, _: &str, _: usize) -> Result<Fields<'a>, Unsupported> {
        self.count(index as usize);
        Ok(Fields { writer: self, log: None })
    }
}

macro_rules! elements {
    ($trait:ident: $($method:ident),*) => {
        impl ser::$trait for &mut Writer {
            type Ok = ();
            type Error = Unsupported;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                value.serialize(&mut **self)
            })*

            fn end(self) -> Written {
                Ok(())
            }
        }
    };
}

elements!(SerializeSeq: serialize_element);
elements!(SerializeTuple: serialize_element);
elements!(SerializeTupleVariant: serialize_field);
elements!(SerializeMap: serialize_key, serialize_value);

impl Fields<'_> {
    /// Counts a field, and returns which kind of log it is, if any. A log is followed by a call of `swap_streams`.
    fn begin(&mut self, name: &str) -> Option<Log> {
        self.writer.fields += 1;
        match self.log {
            Some((field, log)) if field == name => {
                self.writer.snapshot.exceptions.push((self.writer.fields, Exception::InLog));
                self.writer.swap_streams();
                Some(log)
            }
            _ => None,
        }
    }
}

macro_rules! fields {
    ($trait:ident) => {
        impl ser::$trait for Fields<'_> {
            type Ok = ();
            type Error = Unsupported;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
                let log = self.begin(name);
                match log {
                    Some(Log::Dropped) => self.writer.count(0),
                    Some(Log::Kept) | None => value.serialize(&mut *self.writer)?,
                }
                if log.is_some() {
                    self.writer.swap_streams();
                }
                Ok(())
            }

            fn skip_field(&mut self, _: &'static str) -> Written {
                self.writer.fields += 1;
                self.writer.snapshot.exceptions.push((self.writer.fields, Exception::Skipped));
                Ok(())
            }

            fn end(self) -> Written {
                Ok(())
            }
        }
    };
}

fields!(SerializeStruct);
fields!(SerializeStructVariant);
